/**
 * Describes the jobs of a deployment: when each one runs, what it needs, and what follows if it fails. Other files ask
 * for these properties, and name a job only in messages. ../../services/job.ts has a job's id and arguments on a host. Pure.
 */

import { deployCommand } from '../../base/service-names.ts';
import type { Deployment, RecordedJob, SnapshotList } from '../../ports/deployment.ts';
import { type JobKind, jobKinds } from '../../ports/services.ts';
import type { Outcome, TaskPhase } from '../../rollout/record.ts';

/** Before the first host changes, or after all hosts are committed. */
export const jobMoments = ['before-hosts', 'after-hosts'] as const;
export type JobMoment = (typeof jobMoments)[number];

/** What a user's deployment knows about its target. */
interface JobOccasion {
  /** The target is the service's release already. */
  isCurrent: boolean;
  /** An earlier deployment committed the target, but its last job has not succeeded. */
  isIncomplete: boolean;
  /** An operator has answered that the target's migration completed. */
  isMigrated: boolean;
  changesHosts: boolean;
}

interface JobRules {
  moment: JobMoment;
  /** Where the record has the snapshots that precede it. */
  snapshots: SnapshotList;
  /** Whether a deployment runs it, if the release has it. */
  isDue(occasion: JobOccasion): boolean;
  /** A host can run it while its task is in one of these phases. */
  hostPhases: readonly TaskPhase[];
  /** It may remove what older releases need. No host may still run one, and `watch` does not return to one. */
  breaksOlderReleases: boolean;
  /** How the deployment ends unless the job succeeds. */
  outcomeOnFailure: Outcome;
  adviceOnFailure(service: string): string;
  adviceOnUnknownResult(service: string, nodeId: string): string;
}

export const jobRules: Record<JobKind, JobRules> = {
  releaseCommand: {
    moment: 'before-hosts',
    snapshots: 'snapshots',
    isDue: ({ isCurrent, isMigrated, changesHosts }) => !isCurrent && !isMigrated && changesHosts,
    hostPhases: ['staged'],
    breaksOlderReleases: false,
    outcomeOnFailure: 'failed',
    adviceOnFailure: (service) => `check what it has changed, fix the cause, then run ${deployCommand(service)} again`,
    adviceOnUnknownResult: answerAdvice,
  },
  afterCommand: {
    moment: 'after-hosts',
    snapshots: 'snapshotsAfter',
    isDue: ({ isCurrent, isIncomplete }) => !isCurrent || isIncomplete,
    hostPhases: ['committed', 'skipped'],
    breaksOlderReleases: true,
    outcomeOnFailure: 'committed',
    adviceOnFailure: () => 'fix the cause, then deploy the same release again: that runs only its afterCommand',
    adviceOnUnknownResult: (_service, nodeId) =>
      `check whether the afterCommand completed on ${nodeId}; deploying the same release again repeats it`,
  },
};

/** The job that `migratedBy` and a definition's `unanswered` are about. Neither stores a kind. */
export const migration: JobKind = 'releaseCommand';

export function answerAdvice(service: string, nodeId: string): string {
  return `check whether the releaseCommand completed on ${nodeId}, then run ${answerCommands(service)}`;
}

export function answerCommands(service: string): string {
  const answer = `claudecluster services answer ${service}`;
  return `\`${answer} done\` to continue without it, or \`${answer} again\` to repeat it`;
}

/** False for a kind that only a newer build knows, which its events may name. */
export const runsAt = (moment: JobMoment, kind: JobKind): boolean => jobRules[kind]?.moment === moment;

/** Returns the one of these jobs that runs at `moment`. */
export function jobAt(moment: JobMoment, kinds: JobKind[] = []): JobKind | undefined {
  return kinds.find((kind) => runsAt(moment, kind));
}

export function breaksOlderReleases(kinds: JobKind[] = []): boolean {
  return jobKinds.some((kind) => kinds.includes(kind) && jobRules[kind].breaksOlderReleases);
}

/** Returns the jobs that have a host, in the order in which they run. */
export function recordedJobs({ deployment }: { deployment?: Deployment | undefined }): RecordedJob[] {
  return jobKinds.flatMap((kind) => {
    const job = deployment?.jobs?.[kind];
    return job === undefined ? [] : { ...job, kind };
  });
}

export const isUnfinished = ({ state }: Pick<RecordedJob, 'state'>): boolean => state === 'none' || state === 'running';
