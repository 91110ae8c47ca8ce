/** Finds the ports on which other machines can reach an instance around the proxy. */
import { type InstanceFindings, openPortsMax } from '../../ports/conditions.ts';
import type { ServiceHost } from '../../services/service-host.ts';
import type { reachOf } from '../../services/sockets.ts';
import type { Checks, DiskFacts } from './instance-status.ts';

interface Deps {
  host: Pick<ServiceHost, 'listener' | 'firewall'>;
  reachOf?: typeof reachOf;
}

/** Returns the ports beyond loopback that the service has opened in addition to PORT. Never rejects. */
export async function findOtherPorts({ host, reachOf }: Deps, name: string, facts: DiskFacts): Promise<number[]> {
  const { process, beside } = facts;
  if (!process?.port || reachOf === undefined) return [];
  try {
    const { ownPorts } = await host.listener(name, process.port, process.slot);
    const ofSlots = [process.port, beside?.process.port];
    return ownPorts.filter((port) => !ofSlots.includes(port) && reachOf(port) === 'outside');
  } catch {
    return [];
  }
}

/** An older leader reads only `exposed`, which is about the assigned port. Never throws. */
export function findOpenPorts(
  { host }: Deps,
  { spec, process, isPrevious }: DiskFacts,
  { reach, otherPorts = [] }: Checks,
): Pick<InstanceFindings, 'openPorts'> & { exposed?: true } {
  if (spec?.domain === undefined || isPrevious || !process?.port || process.state === 'stopped') return {};
  const stateOf = (port: number) => host.firewall?.(port) ?? 'no-firewall';
  const others = otherPorts.filter((port) => stateOf(port) !== 'closed').slice(0, openPortsMax - 1);
  if (reach === 'outside') {
    const ports = [process.port, ...others];
    if (spec.port !== null) return { openPorts: { ports, cause: 'fixed' } };
    const state = stateOf(process.port);
    if (state !== 'closed') return { exposed: true, openPorts: { ports, cause: state } };
  }
  return others.length === 0 ? {} : { openPorts: { ports: others, cause: 'own' } };
}
