/** The stages of a deployment that continues, while no host is in flight. `decideStage` has their order. Pure. */

import { waited } from '../../rollout/observation.ts';
import { planCanary } from '../../rollout/plan.ts';
import { isOpen } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import type { DeploymentRecord, DeploymentStep, HostTask, ServiceObservation } from '../model/record.ts';
import { startsNext } from '../quorum/together.ts';
import { planFinalSnapshots, planSnapshots } from '../snapshots/plan-migration.ts';
import { planUnreachable } from './plan-host.ts';
import { jobCandidates, planJobStart, planLastJob } from './plan-job.ts';
import { chooseNextHost, planNextHost, planTogether } from './plan-next-host.ts';
import { goalAfterCommit, planStopBeside, waitForOldProcesses } from './plan-old-processes.ts';
import { planFloorAtEnd, planOneWay } from './plan-one-way.ts';
import { planPagesBefore } from './plan-pages.ts';
import { planShare } from './plan-share.ts';
import { planHostStaging } from './plan-staging.ts';
import { finishRevert } from './plan-stop.ts';
import { waitReason } from './waits.ts';

export function planStages(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep {
  const facts = gatherStageFacts(observation, record);
  const decision = decideStage(facts);
  return stepOfStage(observation, record, decision);
}

/** What is left to do. A step is null if its stage is complete, or if the deployment has no such stage. */
export interface StageFacts {
  isReverting: boolean;
  isPaused: boolean;
  /** In a revert, the step of a host that only has to move its traffic back. */
  switchBack: DeploymentStep | null;
  staging: DeploymentStep | null;
  /** The wait for processes that the previous deployment has told to stop. */
  oldProcesses: DeploymentStep | null;
  /** Null once all hosts have begun. */
  next: HostTask | null;
  /** The step of a canary that gets a share of the clients. */
  share: DeploymentStep | null;
  /** A host for the job before the hosts. Null unless that job waits to start. */
  jobHost: HostTask | null;
  /** The wait after the first host of a canary, or its end. */
  canary: DeploymentStep | null;
}

function gatherStageFacts(observation: ServiceObservation, record: DeploymentRecord): StageFacts {
  const open = record.tasks.filter(isOpen);
  return {
    isReverting: record.revertBegun,
    isPaused: record.requested === 'pause',
    switchBack: record.revertBegun ? planTogether(observation, record, []) : null,
    staging: planHostStaging(observation, record),
    oldProcesses: waitForOldProcesses(observation, record),
    next: chooseNextHost(observation, record),
    share: planShare(observation, record),
    jobHost: jobCandidates(record, 'before-hosts')[0] ?? null,
    canary: planCanary(observation, record, open.length),
  };
}

export type StageDecision =
  /** These stages have planned their own step. */
  | { kind: 'switch-back' | 'staging' | 'old-processes' | 'share' | 'canary'; step: DeploymentStep }
  | { kind: 'paused' }
  | { kind: 'first-job'; host: HostTask }
  | { kind: 'next-host'; host: HostTask }
  | { kind: 'after-hosts' }
  | { kind: 'end-of-revert' };

/** The first stage that has something left decides. */
export function decideStage(facts: StageFacts): StageDecision {
  const { switchBack, staging, oldProcesses, next, share, jobHost, canary } = facts;
  // Hosts that only have to move their traffic back wait for no staging.
  if (switchBack !== null) return { kind: 'switch-back', step: switchBack };
  if (staging !== null) return { kind: 'staging', step: staging };
  if (oldProcesses !== null) return { kind: 'old-processes', step: oldProcesses };
  if (next === null) return { kind: facts.isReverting ? 'end-of-revert' : 'after-hosts' };

  // A share precedes the pause, because it must keep judging the requests while it is paused.
  if (share !== null) return { kind: 'share', step: share };
  if (facts.isPaused) return { kind: 'paused' };
  if (jobHost !== null) return { kind: 'first-job', host: jobHost };
  if (canary !== null) return { kind: 'canary', step: canary };
  return { kind: 'next-host', host: next };
}

function stepOfStage(
  observation: ServiceObservation,
  record: DeploymentRecord,
  decision: StageDecision,
): DeploymentStep {
  switch (decision.kind) {
    case 'switch-back':
    case 'staging':
    case 'old-processes':
    case 'share':
    case 'canary':
      return decision.step;
    case 'paused': {
      const seen = `paused, ${record.tasks.filter(isOpen).length} hosts to go`;
      return waitFor(observation, 'pause', null, waitReason('operator'), seen, 0);
    }
    case 'first-job': {
      const start = (): DeploymentStep => planFirstJob(observation, record, decision.host);
      const isOneWay = record.deployment.oneWay?.at === 'release-command';
      return isOneWay ? planOneWay(observation, record, record.tasks.filter(isOpen), start) : start();
    }
    case 'next-host': {
      const starting = startsNext(observation, record, decision.host);
      return planOneWay(observation, record, starting, () => planNextHost(observation, record, decision.host));
    }
    case 'after-hosts':
      return planAfterHosts(observation, record);
    case 'end-of-revert':
      return finishRevert(record);
  }
}

/** Starts the job before the hosts, after its snapshots and pages. */
function planFirstJob(observation: ServiceObservation, record: DeploymentRecord, host: HostTask): DeploymentStep {
  const snapshots = planSnapshots(observation, record, 'snapshots');
  if (snapshots !== null) return snapshots;
  const job = planJobStart(observation, record, 'before-hosts');
  if (job === null) return planUnreachable(observation, record, host);
  const pages = job.kind === 'job' ? planPagesBefore(observation, record, job.nodeId) : null;
  return pages ?? job;
}

/** Plans what follows the last host, up to the end of a committed deployment. */
function planAfterHosts(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep {
  const stopping = planStopBeside(observation, record, goalAfterCommit(record));
  if (!('left' in stopping)) return stopping;
  const remaining =
    planFloorAtEnd(observation, record) ??
    planClean(observation, record) ??
    planLastJob(observation, record, stopping.left);
  if (remaining !== null) return remaining;
  // A pause may have been accepted while the last host was about to begin. The user can then still revert.
  if (record.requested === 'pause')
    return waitFor(observation, 'pause', null, waitReason('operator'), 'paused before the end', 0);
  return { kind: 'finish', outcome: 'committed', operatorMust: null };
}

/**
 * A removal deletes the files before it ends, because a new service of the same name may follow at once. Nothing can
 * stop it after its snapshots, and the next leader repeats the step.
 */
function planClean(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  if (record.kind !== 'update' || record.deployment.action !== 'remove') return null;
  const isDue = waited(observation, 'last:clean:') === 0;
  return planFinalSnapshots(observation, record) ?? (isDue ? { kind: 'clean' } : null);
}
