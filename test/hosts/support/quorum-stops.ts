/** Judges the stops of a service's members by systemd's journal and the client's probes, without asking claudecluster. */
import type { Host } from './host.ts';
import type { Observed } from './quorum-rig.ts';
import { unitOf } from './services.ts';

export interface UnitEvent {
  host: Host;
  atMs: number;
  /** 'stop': systemd was told to stop it. 'end': it no longer runs, for whatever reason. */
  kind: 'start' | 'stop' | 'end';
}

const kinds: [RegExp, UnitEvent['kind']][] = [
  [/^Started /, 'start'],
  [/^Stopping /, 'stop'],
  [/Main process exited|Deactivated successfully|Failed with result/, 'end'],
];

/** The events of the service's unit on all hosts, oldest first. */
export async function unitEvents(hosts: Host[], service: string): Promise<UnitEvent[]> {
  const eventsOf = async (host: Host): Promise<UnitEvent[]> => {
    const output = await host.ok(['journalctl', '--merge', '-o', 'json', '_PID=1', `UNIT=${unitOf(service)}`]);
    return (output.match(/^\{.*$/gm) ?? []).flatMap((line) => {
      const entry = JSON.parse(line) as Record<string, string>;
      const kind = kinds.find(([pattern]) => pattern.test(entry.MESSAGE ?? ''))?.[1];
      const atMs = Number(entry._SOURCE_REALTIME_TIMESTAMP ?? entry.__REALTIME_TIMESTAMP) / 1000;
      return kind === undefined ? [] : [{ host, atMs, kind }];
    });
  };
  return (await Promise.all(hosts.map(eventsOf))).flat().sort((one, two) => one.atMs - two.atMs);
}

/**
 * Describes each stop of a serving member that left less than a majority serving. A member serves if its process runs,
 * and has answered a probe since its start.
 */
export function unsafeStops(hosts: Host[], events: UnitEvent[], stops: UnitEvent[], { probes }: Observed): string[] {
  const servesBefore = (host: Host, atMs: number): boolean => {
    const last = events.findLast((event) => event.host === host && event.atMs < atMs);
    const answered = probes.findLast((probe) => probe.address === host.address && probe.atMs < atMs);
    return last?.kind === 'start' && answered !== undefined && answered.atMs > last.atMs;
  };
  return stops.flatMap(({ host, atMs }) => {
    const serving = hosts.filter((one) => servesBefore(one, atMs));
    if (!serving.includes(host) || serving.length - 1 > hosts.length / 2) return [];
    return [
      `${host.name} stopped at ${new Date(atMs).toISOString()}, when only ${serving.map(({ name }) => name)} served`,
    ];
  });
}
