/** The notifications about a schedule. Pure. */

import type { NotificationDraft } from '../../cluster/notifications/notification.ts';
import { type ProblemKind, problemKinds, type ScheduleName, type ScheduleRecord } from './record.ts';

/** The first problem of a kind is reported at once. Those of the next hour are added up in one notification. */
const quietMs = 3_600_000;

const verbs: Record<ProblemKind, string> = {
  failed: 'failed',
  skipped: 'was skipped',
  missed: 'was missed',
  lost: 'has an unknown result',
  stalled: 'is stalled',
};

/** Returns the notifications that are due, and the record that must be stored with them. */
export function dueNotifications(
  { service, schedule }: ScheduleName,
  record: ScheduleRecord,
  nowMs: number,
): { record: ScheduleRecord; drafts: NotificationDraft[] } {
  const problems = { ...record.problems };
  const drafts: NotificationDraft[] = [];
  for (const kind of problemKinds) {
    const problem = problems[kind];
    if (problem === undefined || problem.count === 0) continue;
    const { count, why, nodeId, notifiedMs } = problem;
    // The clock may have gone back.
    if (notifiedMs !== null && Math.abs(nowMs - notifiedMs) < quietMs) continue;
    const how = `${count > 1 ? ` ${count} times, last` : ''}${nodeId === null ? '' : ` on ${nodeId}`}`;
    const next =
      kind === 'failed'
        ? `Log: claudecluster logs ${service} --job ${schedule}`
        : `Check: claudecluster jobs ${service}`;
    const text = `the job ${schedule} of ${service} ${verbs[kind]}${how}: ${why}. ${next}`;
    drafts.push({ type: `job.${kind}`, subject: service, text, data: { service, schedule, count, nodeId } });
    problems[kind] = { count: 0, why: '', nodeId: null, notifiedMs: nowMs };
  }
  return { record: { ...record, problems }, drafts };
}
