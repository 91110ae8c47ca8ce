/** Records the jobs of a deployment. Their output comes from a release, so the record and the events bound it. Pure. */
import type { JobProgress, JobRecord, JobStep } from '../../ports/deployment.ts';
import type { Change } from '../../rollout/strategy.ts';
import type { JobStatus } from '../../services/messages.ts';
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

/** Whether a status is worth a write. Beyond the limit of the output, only the result is. */
export function hasProgress({ state, lineCount, shown = 0 }: JobRecord, status: JobStatus): boolean {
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

  const { lines: kept, lineCount, shown = 0 }: JobRecord = before ?? { ...notStarted, nodeId };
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
  };
  const migrated = kind === migration && state === 'succeeded' ? { migratedBy: record.target.version } : {};
  const text = `${kind} ${stateTexts[state]} on ${nodeId}${why === '' ? '' : `: ${why}`}`;
  const progress: JobProgress = { kind, state, why, lines, omitted: added - lines.length };
  const event = { kind: 'step', nodeId, text, job: progress } as const;
  return {
    record: { ...record, deployment: { ...deployment, ...migrated, jobs: { ...deployment.jobs, [kind]: job } } },
    events: [event],
    quarantine: null,
  };
}
