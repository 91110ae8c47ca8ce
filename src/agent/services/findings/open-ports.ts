/** Finds the ports on which other machines can reach an instance around the proxy, and the further ones of an image. */
import { type InstanceFindings, openPortsMax } from '../../../ports/conditions.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import type { reachOf } from '../../../services/sockets.ts';
import type { Checks, DiskFacts } from '../health/instance-status.ts';

interface Deps {
  host: Pick<ServiceHost, 'listener' | 'furtherPorts' | 'firewall' | 'replicas'>;
  reachOf?: typeof reachOf;
}

/** Returns the ports beyond loopback that the service has opened in addition to PORT. Never rejects. */
export async function findOtherPorts({ host, reachOf }: Deps, name: string, facts: DiskFacts): Promise<number[]> {
  const { process, beside, spec } = facts;
  if (process === null || reachOf === undefined) return [];
  try {
    const workers = spec?.image ? [...(host.replicas?.(name).keys() ?? [])].filter((one) => one.endsWith('.1')) : [];
    // `dev up` stops searching once it has found the port's owner, and port 0 has none.
    const asked = spec?.image ? 0 : (process.port ?? 0);
    const found = await Promise.all([process.slot, ...workers].map((replica) => host.listener(name, asked, replica)));
    const ownPorts = [...new Set(found.flatMap((one) => one.ownPorts))];
    const ofSlots = [process.port, beside?.process.port];
    return ownPorts.filter((port) => !ofSlots.includes(port) && reachOf(port) === 'outside');
  } catch {
    return [];
  }
}

/** Returns the further ports that an image's `web` has in the host's network, on any address. Never rejects. */
export async function findImagePorts({ host }: Deps, name: string, { process, spec }: DiskFacts): Promise<number[]> {
  if (process?.state !== 'running' || process.idle === 'web' || spec?.network) return [];
  const ports = (await host.furtherPorts?.(name, process).catch(() => [])) ?? [];
  return ports.toSorted((one, two) => one - two).slice(0, openPortsMax);
}

/** An older leader reads only `exposed`, which is about the assigned port. Never throws. */
export function findOpenPorts(
  { host }: Deps,
  { spec, process, isPrevious }: DiskFacts,
  { reach, otherPorts = [] }: Checks,
): Pick<InstanceFindings, 'openPorts'> & { exposed?: true } {
  if (!spec || isPrevious || process === null || process.state === 'stopped') return {};
  const proxied = spec.domain === undefined ? null : process.port;
  if (!proxied && !spec.image) return {};
  const stateOf = (port: number) => host.firewall?.(port) ?? 'no-firewall';
  const others = otherPorts.filter((port) => stateOf(port) !== 'closed').slice(0, openPortsMax - 1);
  // With `image.port`, the proxy has an assigned port beside the fixed one.
  if (proxied && spec.port !== null && others.includes(spec.port))
    return { openPorts: { ports: [spec.port, ...others.filter((port) => port !== spec.port)], cause: 'fixed' } };
  if (proxied && reach === 'outside') {
    const ports = [proxied, ...others];
    if (spec.port !== null) return { openPorts: { ports, cause: 'fixed' } };
    const state = stateOf(proxied);
    if (state !== 'closed') return { exposed: true, openPorts: { ports, cause: state } };
  }
  return others.length === 0 ? {} : { openPorts: { ports: others, cause: 'own' } };
}
