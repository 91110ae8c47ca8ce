/** Records the jobs of a deployment. Their output comes from a release, so the record and the events bound it. Pure. */

import type { JobProgress, JobRecord, JobStep } from '../../ports/deployment.ts';
import type { LockWait } from '../../ports/job-database.ts';
import type { Change } from '../../rollout/strategy.ts';
import { collectedErrorsMax } from '../../services/error-signs.ts';
import type { JobStatus } from '../../services/messages.ts';
import { whyCodeOfText } from '../../services/previous-texts.ts';
import { describeLockWait } from '../model/database-trouble.ts';
import { isUnfinished, migration } from '../model/jobs.ts';
import type { DeploymentRecord } from '../model/record.ts';

const limits = { recordLines: 30, eventLines: 50, lineLength: 400, shown: 500_000 };
/** An event counts as this many characters, so that a job with short lines has at most 1,000 events. */
const eventSize = 500;

const stateTexts: Record<JobStatus['state'], string> = {
  none: 'starts',
  running: 'is running',
  succeeded: 'succeeded',
  failed: 'failed',
  unknown: 'has an unknown result',
};

export const notStarted: JobStatus = { state: 'none', why: '', lines: [], lineCount: 0 };

/** A wait for the same holder is reported again after this time, ms. */
const lockRepeatMs = { growing: 3_000, steady: 60_000 };

function lockWaitOf({ state, database }: JobStatus): LockWait | null {
  return state === 'running' ? (database?.lockWait ?? null) : null;
}

function hasLockNews(recorded: JobStatus, status: JobStatus): boolean {
  const before = lockWaitOf(recorded);
  const now = lockWaitOf(status);
  if (before === null || now === null) return before !== now;
  const passedMs = now.holder.ageMs - before.holder.ageMs;
  if (now.holder.pid !== before.holder.pid || passedMs < 0) return true;
  return passedMs >= (now.queries > before.queries ? lockRepeatMs.growing : lockRepeatMs.steady);
}

/** Whether a status is worth a write. Locks have a higher limit than output, so that a talkative job hides none. */
export function hasProgress(job: JobRecord, status: JobStatus): boolean {
  const { state, lineCount, shown = 0 } = job;
  if (hasLockNews(job, status) && shown < 2 * limits.shown) return true;
  return status.state !== state || (status.lineCount > lineCount && shown < limits.shown);
}

/** Records a status. The first one fixes the job's host, and a result is final. */
export function recordJob(
  record: DeploymentRecord,
  { nodeId, job: kind }: JobStep,
  status: JobStatus,
): Change<DeploymentRecord> {
  const { deployment } = record;
  const before = deployment.jobs?.[kind];
  const isProgress =
    before === undefined ||
    (before.nodeId === nodeId && isUnfinished(before) && status.state !== 'none' && hasProgress(before, status));
  if (!isProgress) return { record, events: [], quarantine: null };

  const recorded: JobRecord = before ?? { ...notStarted, nodeId };
  const { lines: kept, lineCount, shown = 0 } = recorded;
  // The record keeps the wait that was reported last, which the next one is compared with.
  const isLockNews = hasLockNews(recorded, status);
  const lockWait = lockWaitOf(isLockNews ? status : recorded);
  const database = status.database ?? recorded.database;
  const added = Math.max(0, status.lineCount - lineCount);
  const fresh = added === 0 ? [] : status.lines.slice(-Math.min(added, limits.eventLines));
  const lines = fresh.map((line) => line.slice(0, limits.lineLength));
  const [state, why] = [status.state, status.why.slice(0, limits.lineLength)];
  const job: JobRecord = {
    nodeId,
    state,
    why,
    lines: [...kept, ...lines].slice(-limits.recordLines),
    lineCount: lineCount + added,
    shown: shown + eventSize + lines.join('').length,
    ...(database && { database: { ...database, lockWait } }),
  };
  if (state === 'failed') job.whyCode = status.whyCode ?? whyCodeOfText(why);
  if (state === 'failed' && status.evidence !== undefined)
    job.evidence = status.evidence.slice(-collectedErrorsMax).map((line) => line.slice(0, limits.lineLength));
  const migrated = kind === migration && state === 'succeeded' ? { migratedBy: record.target.version } : {};
  let text = `${kind} ${stateTexts[state]} on ${nodeId}${why === '' ? '' : `: ${why}`}`;
  const progress: JobProgress = { kind, state, why, lines, omitted: added - lines.length };
  if (isLockNews && state === 'running') {
    progress.lockWait = lockWait;
    text += `. ${describeLockWait(record, lockWait).join(' ')}`;
  }
  const event = { kind: 'step', nodeId, text, job: progress } as const;
  return {
    record: { ...record, deployment: { ...deployment, ...migrated, jobs: { ...deployment.jobs, [kind]: job } } },
    events: [event],
    quarantine: null,
  };
}
