/** Finds the ports on which other machines can reach an instance around the proxy, and the further ones of an image. */

import { specOf } from '../../../guard/service/files.ts';
import { type InstanceFindings, type OpenPorts, openPortsMax } from '../../../ports/conditions.ts';
import { publicPortsMax } from '../../../release/service-spec.ts';
import { hasAssignedPort } from '../../../services/network.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import type { reachOf } from '../../../services/sockets.ts';
import { fixedPortsOf } from '../../../services/spec.ts';
import type { Checks, DiskFacts } from '../health/instance-status.ts';

interface Deps {
  host: Pick<ServiceHost, 'listener' | 'furtherPorts' | 'firewall' | 'replicas' | 'process' | 'beside' | 'baseOf'>;
  reachOf?: typeof reachOf;
}

/** Returns the ports beyond loopback on which these replicas listen. undefined is a `web` without a slot. */
async function listeningPorts(
  { host, reachOf }: Deps,
  name: string,
  asked: number,
  replicas: (string | undefined)[],
): Promise<number[]> {
  const found = await Promise.all(replicas.map((replica) => host.listener(name, asked, replica)));
  return [...new Set(found.flatMap((one) => one.ownPorts))].filter((port) => reachOf?.(port) === 'outside');
}

const firstWorkers = ({ host }: Deps, name: string): string[] =>
  [...(host.replicas?.(name).keys() ?? [])].filter((one) => one.endsWith('.1'));

/** Returns the ports beyond loopback that the service has opened in addition to PORT. Never rejects. */
export async function findOtherPorts(deps: Deps, name: string, facts: DiskFacts): Promise<number[]> {
  const { process, beside, spec } = facts;
  if (process === null || deps.reachOf === undefined) return [];
  try {
    // An installed host lists the ports of all processes together, because they have one user.
    const workers = spec?.image || process.idle === 'web' ? firstWorkers(deps, name) : [];
    // `dev up` stops searching once it has found the port's owner, and port 0 has none.
    const asked = spec?.image ? 0 : (process.port ?? 0);
    const ofSlots = [process.port, beside?.process.port];
    const ports = await listeningPorts(deps, name, asked, [process.slot, ...workers]);
    return ports.filter((port) => !ofSlots.includes(port));
  } catch {
    return [];
  }
}

/**
 * Returns the ports on which other machines reach the service now, and which a manifest could list: assigned ports
 * change. A host without a firewall would close none, and returns none. Rejects if it cannot tell.
 */
export async function findReachablePorts(deps: Deps, name: string): Promise<number[]> {
  const { host } = deps;
  const process = host.process(name);
  if (process === null || host.firewall === undefined) return [];
  const assigned = [process, host.beside?.(name)].flatMap((one) => {
    const spec = one && specOf(host.baseOf(name), one.release);
    return spec && hasAssignedPort(spec) ? one.port : [];
  });
  const ports = await listeningPorts(deps, name, 0, [process.slot, ...firstWorkers(deps, name)]);
  return ports
    .filter((port) => !assigned.includes(port) && host.firewall?.(name, port) !== 'closed')
    .slice(0, publicPortsMax);
}

/** Returns the further ports that an image's `web` has in the host's network, on any address. Never rejects. */
export async function findImagePorts({ host }: Deps, name: string, { process, spec }: DiskFacts): Promise<number[]> {
  if (process?.state !== 'running' || process.idle === 'web' || spec?.network) return [];
  const ports = (await host.furtherPorts?.(name, process).catch(() => [])) ?? [];
  return ports.toSorted((one, two) => one - two).slice(0, openPortsMax);
}

/** Returns the open ports that `publicPorts` does not list. With `exposed`, the first is the assigned one. Never throws. */
export function findOpenPorts(
  { host }: Deps,
  name: string,
  { spec, process, isPrevious }: DiskFacts,
  { reach, otherPorts = [] }: Checks,
): Pick<InstanceFindings, 'openPorts'> & { exposed?: true } {
  if (!spec || isPrevious || process === null || process.state === 'stopped') return {};
  const proxied = spec.domain !== undefined && reach === 'outside' ? process.port : null;
  const open = [proxied ?? [], otherPorts].flat().flatMap((port): { port: number; cause: OpenPorts['cause'] }[] => {
    const state = host.firewall?.(name, port) ?? (spec.publicPorts?.includes(port) ? 'public' : 'no-firewall');
    const isPublished = spec.domain === undefined && fixedPortsOf(spec).includes(port);
    if (isPublished || state === 'closed' || state === 'public') return [];
    // Without a domain, the firewall has nothing to close.
    return [{ port, cause: state === 'no-rule' || spec.domain === undefined ? 'own' : state }];
  });
  const [first] = open;
  if (first === undefined) return {};
  const openPorts = { ports: open.slice(0, openPortsMax).map(({ port }) => port), cause: first.cause };
  return { openPorts, ...(first.port === proxied && spec.port === null && { exposed: true }) };
}
