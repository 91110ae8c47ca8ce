/** The daemon's access to the proxy of an installed host. It cannot reach the proxy's files or sockets, so it asks root. */
import { readFileSync } from 'node:fs';
import { orElse } from '../../base/files.ts';
import { sumBy } from '../../base/sum.ts';
import { createLogReader, pipeBytes } from '../../guard/proxy/access-log.ts';
import { createCountersReader } from '../../guard/proxy/counters-socket.ts';
import { readSite } from '../../guard/proxy/files.ts';
import type { QueueRequest } from '../../guard/service/requests/host-request.ts';
import type { ProxySettings } from '../../ports/proxy.ts';
import type { WaitingStreams } from '../../ports/traffic.ts';
import type { HostFacts, SiteCommands } from '../../services/messages.ts';
import type { HostProxy } from '../../services/service-host.ts';
import { readInvocation } from '../../systemd/events.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { installedProxy, type ProxyState, readProxyState } from '../../systemd/proxy.ts';
import { addressesOf, checkHaproxy, checkPorts, type ProxyProblem } from '../../systemd/proxy-needs.ts';
import { proxyUnits, servicesSlice } from '../../systemd/service-paths.ts';
import { showUnit, systemctl } from '../../systemd/systemctl.ts';
import { processesOf } from '../../systemd/unit-processes.ts';

export interface HostProxyDeps {
  host: HostPaths;
  settings: ProxySettings;
  send<T extends object>(name: string, request: QueueRequest): Promise<T>;
  /** The unit in which `web` of the service runs. */
  unitOf(name: string): string;
}

export function createHostProxy({ host, settings, send, unitOf }: HostProxyDeps): HostProxy {
  const proxy = installedProxy(host);
  const readCounters = createCountersReader(proxy.counters);
  const readStart = (): string | null => readInvocation(host, proxyUnits.service);
  const findProblem = async (name: string): Promise<ProxyProblem | null> => {
    const held = proxy.isRunning() ? readProxyState(host).settings : null;
    const problem = held === null ? checkHaproxy() : null;
    if (problem !== null || checkPorts(settings, held ? addressesOf(held) : [], '/proc/net') === null) return problem;
    // Only root can see which program has the port.
    return (await send<ProxyState>(name, { verb: 'proxy' })).problem;
  };
  return {
    settings: () => settings,
    // A connection would have systemd start the proxy.
    counters: async () => (proxy.isRunning() ? readCounters() : {}),
    streams: (name, upstream) => send<WaitingStreams>(name, { verb: 'streams', upstream }),
    ...createLogReader({ ...proxy, pipeBytes: pipeBytes.installed, readStart }),
    async call(name, verb, request) {
      // Root refuses other fields, such as the caller's epoch.
      const { site, publicKey, peer } = request as Record<string, unknown>;
      const answer = await send(name, { verb, site, publicKey, peer } as QueueRequest);
      return (verb === 'peerCertificate' ? null : answer) as SiteCommands[typeof verb]['result'];
    },
    site(name) {
      const site = readSite(proxy, name);
      const problem = site && readProxyState(host).problem;
      if (!problem) return site;
      return { ...site, summary: { ...site.summary, problem: `${problem.seen}; ${problem.next}`, fault: problem } };
    },
    async facts(name) {
      const [proxyProblem, memory] = await Promise.all([findProblem(name), readMemory(unitOf(name))]);
      return { ...(proxyProblem && { proxyProblem }), memory };
    },
  };
}

function bytesIn(file: string, field: string): number {
  const text = orElse(() => readFileSync(file, 'utf8'), '');
  return 1024 * Number(new RegExp(`^${field}:\\s*(\\d+) kB`, 'm').exec(text)?.[1] ?? 0);
}

/** A second instance shares the files that the first has mapped, so only anonymous memory counts. */
async function readMemory(unit: string): Promise<NonNullable<HostFacts['memory']>> {
  const usual = processesOf(`/system.slice/${servicesSlice}/${unit}`);
  // An adopted unit, or one with an operator's `Slice=`, is elsewhere.
  const pids = usual.length > 0 ? usual : processesOf((await showUnit(systemctl, unit, ['ControlGroup'])).ControlGroup);
  const webBytes = sumBy(pids, (pid) => bytesIn(`/proc/${pid}/status`, 'RssAnon'));
  return { availableBytes: bytesIn('/proc/meminfo', 'MemAvailable'), webBytes };
}
