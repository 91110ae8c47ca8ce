/** Which problems a planned reboot explains. They alarm nobody until its record ends, as it does at the boot timeout. Pure. */
import type { Condition, ConditionCode } from '../../ports/conditions.ts';
import { downtimeKey } from '../../ports/reboots.ts';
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

/** @param hosts those of the condition's service */
export function isDueToReboot(
  { code, nodeIds, service = '' }: Condition,
  running: UpdateRecord | null,
  hosts: readonly { nodeId: string }[] = [],
): boolean {
  const away = rebootingNode(running);
  if (away === undefined || !ofAbsence.includes(code)) return false;
  if (nodeIds.length > 0) return nodeIds.every((nodeId) => nodeId === away);
  const isAccepted = running?.reboot?.accepted.includes(downtimeKey({ kind: 'quorum', service })) === true;
  return isAccepted && hosts.length < 3 && hosts.some(({ nodeId }) => nodeId === away);
}
