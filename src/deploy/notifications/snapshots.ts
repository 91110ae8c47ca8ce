/** Reports failed and late snapshots and tests: each kind once for all hosts, until no host has it. Pure. */
import type { NotificationDraft } from '../../cluster/notifications/notification.ts';
import type { Condition } from '../../ports/conditions.ts';
import { nameSome } from '../model/task-rules.ts';
import type { ServiceView } from '../service-api.ts';

const types = [
  { type: 'snapshot.failed', of: 'snapshot', verb: 'failed' },
  { type: 'snapshot.late', of: 'snapshot', verb: 'is late' },
  { type: 'snapshot.test-failed', of: 'snapshot test', verb: 'failed' },
  { type: 'snapshot.test-late', of: 'snapshot test', verb: 'is late' },
] as const;

/** @param hasLasted whether all is well for long enough. A node that has just started reports no instance. */
export function readSnapshots(
  { name: service, snapshots }: ServiceView,
  conditions: Condition[],
  before: string[] = [],
  hasLasted: (type: string) => boolean,
): { reported: string[] | undefined; drafts: NotificationDraft[] } {
  const reported: string[] = [];
  const drafts: NotificationDraft[] = [];
  if (snapshots === undefined) return { reported: undefined, drafts };
  for (const { type, of, verb } of types) {
    const { nodeIds = [], detail } = conditions.find(({ code }) => code === type) ?? {};
    const [first] = nodeIds;
    if (first !== undefined || (before.includes(type) && !hasLasted(type))) reported.push(type);
    if (first === undefined || before.includes(type)) continue;
    const text = `the ${of} of ${service} ${verb} on ${nameSome(nodeIds)}: ${detail}. Check: claudecluster services show ${service}`;
    drafts.push({ type, subject: service, text, data: { service, nodeId: first, count: nodeIds.length } });
  }
  if (reported.length > 0) return { reported, drafts };
  const text = `the snapshots of ${service} work again`;
  if (before.length > 0) drafts.push({ type: 'snapshot.recovered', subject: service, text, data: { service } });
  return { reported: undefined, drafts };
}
