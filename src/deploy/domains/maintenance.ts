/** Begins and ends the maintenance of a service. It is part of the definition, and reaches the proxies with their sites. */
import { deployCommand } from '../../base/service-names.ts';
import { ClusterError } from '../../errors.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { type Amendment, amendDefinition } from '../5-record/amend-definition.ts';
import { isOnline, readMembers, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import type { MaintenanceRequest, MaintenanceResult } from './maintenance-api.ts';
import { hostsOf } from './plan-sites.ts';
import { domainsOf } from './rules.ts';

/** @param existing reads the definition, and throws 'not-found' */
export async function changeMaintenance(
  deps: GatherDeps,
  request: MaintenanceRequest,
  existing: (service: string) => Promise<Definition>,
): Promise<MaintenanceResult> {
  const { service } = request;
  const { epoch } = await deps.raft.leadership();
  await amendDefinition(deps, service, epoch, (before) => amendmentFor(before, request, deps.clock.wallIso()));
  const definition = await existing(service);
  const applied = await deps.sites.deliver(service, epoch);
  const reached = new Set(applied);
  // A host without an instance gets its site before its first start.
  const pending = hostsOf(definition, await readMembers(deps))
    .filter((node) => !reached.has(node.nodeId) && (!isOnline(node) || summaryOf(node, service) !== undefined))
    .map(({ nodeId }) => nodeId);
  return { service, maintenance: definition.maintenance ?? null, applied, pending };
}

function amendmentFor(before: Definition, request: MaintenanceRequest, at: string): Amendment | null {
  const { maintenance, ...without } = before;
  const { service, on, by, message = maintenance?.message ?? '' } = request;
  const notification = {
    type: on ? 'service.maintenance-on' : 'service.maintenance-off',
    subject: service,
    text: `maintenance of ${service} was turned ${on ? 'on' : 'off'} by ${by}`,
    data: { service, by },
  } as const;
  if (!on) return maintenance === undefined ? null : { definition: without, notification };
  if (domainsOf(before).length === 0) {
    throw new ClusterError('refused', `${service} has no domain, so no proxy can answer in its place`, {
      next: `add \`domain\` to claudecluster.yaml and run ${deployCommand(service)}, or run \`claudecluster stop ${service}\``,
    });
  }
  if (maintenance === undefined)
    return { definition: { ...before, maintenance: { message, by, since: at } }, notification };
  return message === maintenance.message
    ? null
    : { definition: { ...before, maintenance: { ...maintenance, message, by } } };
}
