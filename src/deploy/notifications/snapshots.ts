/** Reports failed and late snapshots and tests: each kind once for all hosts, until no host has it. Pure. */
import type { NotificationDraft } from '../../cluster/notifications/notification.ts';
import { nameSome } from '../model/task-rules.ts';
import type { ServiceView } from '../service-api.ts';
import type { SnapshotsView } from '../snapshots/api.ts';

type Host = SnapshotsView['hosts'][number];

const lateText = (at: string | undefined): string =>
  at ? `the last successful one is from ${at}` : 'none has succeeded yet';

const conditions = [
  { type: 'snapshot.failed', of: 'snapshot', verb: 'failed', why: (host: Host) => host.problem },
  {
    type: 'snapshot.late',
    of: 'snapshot',
    verb: 'is late',
    why: (host: Host) => host.isLate && lateText(host.last?.at),
  },
  { type: 'snapshot.test-failed', of: 'snapshot test', verb: 'failed', why: (host: Host) => host.testProblem },
  {
    type: 'snapshot.test-late',
    of: 'snapshot test',
    verb: 'is late',
    why: (host: Host) => host.isTestLate && lateText(host.lastTest?.at),
  },
] as const;

/** @param hasLasted whether all is well for long enough. A node that has just started reports no instance. */
export function readSnapshots(
  { name: service, snapshots }: ServiceView,
  before: string[] = [],
  hasLasted: (type: string) => boolean,
): { reported: string[] | undefined; drafts: NotificationDraft[] } {
  const reported: string[] = [];
  const drafts: NotificationDraft[] = [];
  if (snapshots === undefined) return { reported: undefined, drafts };
  for (const { type, of, verb, why } of conditions) {
    const hosts = snapshots.hosts.filter(why);
    const [first] = hosts;
    if (first !== undefined || (before.includes(type) && !hasLasted(type))) reported.push(type);
    if (first === undefined || before.includes(type)) continue;
    const names = nameSome(hosts.map(({ nodeId }) => nodeId));
    const text = `the ${of} of ${service} ${verb} on ${names}: ${why(first)}. Check: claudecluster services show ${service}`;
    drafts.push({ type, subject: service, text, data: { service, nodeId: first.nodeId, count: hosts.length } });
  }
  if (reported.length > 0) return { reported, drafts };
  const text = `the snapshots of ${service} work again`;
  if (before.length > 0) drafts.push({ type: 'snapshot.recovered', subject: service, text, data: { service } });
  return { reported: undefined, drafts };
}
