/** Which problems a planned reboot explains. They alarm nobody until its record ends, as it does at the boot timeout. Pure. */
import type { Condition, ConditionCode } from '../../ports/conditions.ts';
import { downtimeKey, type PlannedAbsence } from '../../ports/reboots.ts';
import type { UpdateRecord } from '../update/record.ts';

/** The host between its command to reboot and its full return. */
export const rebootingNode = (running: UpdateRecord | null): string | undefined =>
  running?.reboot && running.tasks.find(({ phase }) => phase === 'activating' || phase === 'trial')?.nodeId;

const ofAbsence: readonly ConditionCode[] = [
  'node.away',
  'service.unhealthy',
  'service.missing',
  'service.database-down',
  'service.redis-down',
  'service.proxy',
  'service.quorum-lost',
  'service.member-missing',
  'service.singleton-unknown',
  'service.target-missing',
];

type Hosts = readonly { nodeId: string }[];

/** @param hosts those of the service */
export function plannedAbsence(
  running: UpdateRecord | null,
  service = '',
  hosts: Hosts = [],
): PlannedAbsence | undefined {
  const nodeId = rebootingNode(running);
  if (nodeId === undefined) return undefined;
  const isAccepted = running?.reboot?.accepted.includes(downtimeKey({ kind: 'quorum', service })) === true;
  return { nodeId, losesQuorum: isAccepted && hosts.length < 3 && hosts.some((host) => host.nodeId === nodeId) };
}

export function isDueToAbsence({ code, nodeIds }: Condition, absence: PlannedAbsence | undefined): boolean {
  if (absence === undefined || !ofAbsence.includes(code)) return false;
  return nodeIds.length > 0 ? nodeIds.every((nodeId) => nodeId === absence.nodeId) : absence.losesQuorum;
}

export const isDueToReboot = (condition: Condition, running: UpdateRecord | null, hosts?: Hosts): boolean =>
  isDueToAbsence(condition, plannedAbsence(running, condition.service, hosts));
