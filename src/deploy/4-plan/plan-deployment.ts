/**
 * The planner's rules for a deployment as a whole. Pure.
 * While no host is in flight, `decideCourse` says whether the deployment continues. Its siblings say how:
 * - plan-stages.ts has the stages of a deployment that continues, from staging to the last job
 * - plan-next-host.ts says which host begins, also beside others that are in flight
 * - plan-stop.ts ends a deployment that has failed, or that an operator has stopped
 * - judge-finished-hosts.ts says whether the finished hosts allow it to continue
 *
 * Each of them gathers plain facts, decides with a named result, and turns that result into a step. A new reason to stop
 * or to wait goes into `CourseFacts` and `decideCourse`. A new stage goes into `StageFacts` and `decideStage`.
 */

import { busyNodes } from '../../rollout/observation.ts';
import { waitForAnswer } from '../../rollout/plan.ts';
import { currentTask, isOpen, type Wait } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import type {
  DeploymentRecord,
  DeploymentStep,
  DeploymentStrategy,
  HostFailure,
  HostTask,
  ServiceObservation,
} from '../model/record.ts';
import { nameSome } from '../model/task-rules.ts';
import { planEnd, planMember } from '../quorum/verdict.ts';
import { type CommittedVerdict, judgeCommitted, whyNoProgress } from './judge-finished-hosts.ts';
import { stopAt } from './plan-host.ts';
import { awaitsFirstJob, endsWithJob, planJob } from './plan-job.ts';
import { planAnother, planTogether } from './plan-next-host.ts';
import { planStopBeside } from './plan-old-processes.ts';
import { withFloorAdvice } from './plan-one-way.ts';
import { isBesideStep, planOverlappingHost } from './plan-overlap.ts';
import { planPagesAtEnd, withBreakageAdvice } from './plan-pages.ts';
import { planStages } from './plan-stages.ts';
import { canRevert, finishRevert, planStop, stopsRevert } from './plan-stop.ts';
import { waitReason } from './waits.ts';
import { deploymentStepWaitReason } from './words.ts';

export const deploymentRules: DeploymentStrategy['rules'] = {
  planBetweenHosts,
  planActive: (observation, record, task) =>
    planMember(observation, record, task, (now) => planOverlappingHost(observation, now, task)),
  planAnother: (observation, record, task) => assetsFirst(observation, planAnother(observation, record, task)),
  planTogether: (observation, record, active) => assetsFirst(observation, planTogether(observation, record, active)),
  isAside: isBesideStep,
  stepWaitReason: deploymentStepWaitReason,
};

/** The check of the pages at the end comes before the course. Any step that ends the deployment gets its advice here. */
function planBetweenHosts(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep {
  const step = planPagesAtEnd(observation, record, () => planCourse(observation, record));
  return withBreakageAdvice(record, withFloorAdvice(record, step));
}

function planCourse(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep {
  const facts = gatherCourseFacts(observation, record);
  const decision = decideCourse(facts);
  const step = stepOfCourse(observation, record, decision);

  // Each of these may replace the step by one that must come first.
  const afterAssets = assetsFirst(observation, step);
  const afterMembers = planEnd(observation, record, afterAssets);
  return stopBesideFirst(observation, record, afterMembers);
}

/** What decides whether a deployment continues, while no host is in flight. */
export interface CourseFacts {
  /** A committed host still runs a command. */
  hasBusyHost: boolean;
  isStopping: boolean;
  /** A revert has begun, and has failed on a host in a way that ends it. */
  hasRevertStopped: boolean;
  /** An operator's request that the deployment has not followed yet. */
  request: 'revert' | 'abort' | null;
  canRevert: boolean;
  /** The step that follows the latest job, or null if no job holds the deployment up. */
  job: DeploymentStep | null;
  lacksFirstJob: boolean;
  /** The tasks that have not begun. */
  open: HostTask[];
  committed: CommittedVerdict;
  /** Null unless the deployment has tried all hosts that keep the service, and has succeeded on none. */
  noProgress: HostFailure | null;
}

function gatherCourseFacts(observation: ServiceObservation, record: DeploymentRecord): CourseFacts {
  const { requested, revertBegun, tasks } = record;
  const busy = busyNodes({ ...observation, underWay: observation.underWay?.filter((one) => !isBesideStep(one)) ?? [] });
  const isPending = requested === 'abort' || (requested === 'revert' && !revertBegun);
  return {
    hasBusyHost: tasks.some(({ nodeId }) => busy.has(nodeId) && currentTask(record, nodeId).phase === 'committed'),
    isStopping: record.state === 'stopping',
    hasRevertStopped: revertBegun && tasks.some(stopsRevert),
    request: isPending ? requested : null,
    canRevert: canRevert(record),
    job: planJob(observation, record),
    lacksFirstJob: awaitsFirstJob(record),
    open: tasks.filter(isOpen),
    committed: judgeCommitted(observation, record),
    noProgress: whyNoProgress(observation, record),
  };
}

export type CourseDecision =
  /** A host has not answered its last command. */
  | { kind: 'await-answer' }
  | { kind: 'follow-job'; step: DeploymentStep }
  /** The record has the reason already. */
  | { kind: 'stop' }
  /** An operator has stopped the deployment before this host. */
  | { kind: 'stop-at'; task: HostTask }
  /** The deployment stops for a reason that the record does not have yet. */
  | { kind: 'fail'; failure: HostFailure }
  | { kind: 'begin-revert' }
  | { kind: 'finish-revert' }
  /** A committed host has restarted, and must prove itself again. */
  | { kind: 'await-committed'; wait: Wait }
  | { kind: 'continue' };

/** The first rule that applies decides. */
export function decideCourse(facts: CourseFacts): CourseDecision {
  const { job, request, committed, noProgress } = facts;
  // A busy host counts as out of rotation, so the next one would neither drain for it nor wait for it to settle.
  if (facts.hasBusyHost) return { kind: 'await-answer' };
  if (facts.isStopping) {
    // The staging of a host that was silent may fail after the migration has begun.
    return facts.lacksFirstJob && job !== null ? { kind: 'follow-job', step: job } : { kind: 'stop' };
  }
  if (facts.hasRevertStopped) return { kind: 'finish-revert' };

  // A job is stopped before a revert begins.
  const isJobOver = job === null || job.kind === 'finish';
  if (request === 'revert' && facts.canRevert && isJobOver) return { kind: 'begin-revert' };
  if (job !== null) return { kind: 'follow-job', step: job };
  const [task] = facts.open;
  if (request !== null && task !== undefined) return { kind: 'stop-at', task };

  if (committed.kind === 'failed') return { kind: 'fail', failure: committed.failure };
  if (committed.kind === 'proving') return { kind: 'await-committed', wait: committed.wait };
  if (noProgress !== null) return { kind: 'fail', failure: noProgress };
  return { kind: 'continue' };
}

function stepOfCourse(
  observation: ServiceObservation,
  record: DeploymentRecord,
  decision: CourseDecision,
): DeploymentStep {
  switch (decision.kind) {
    case 'await-answer':
      return waitForAnswer(observation, deploymentStepWaitReason);
    case 'follow-job':
      return decision.step;
    case 'stop':
      return planStop(record);
    case 'stop-at':
      return stopAt(record, decision.task);
    case 'fail':
      return planStop(record, decision.failure);
    case 'begin-revert':
      return { kind: 'revert' };
    case 'finish-revert':
      return finishRevert(record);
    case 'await-committed':
      return decision.wait;
    case 'continue':
      return planStages(observation, record);
  }
}

/** A page from one host loads its assets from any other, so no host begins its switch or a share while one lacks them. */
function assetsFirst<S extends DeploymentStep | null>(observation: ServiceObservation, step: S): S | DeploymentStep {
  const { lackAssets = [] } = observation;
  const bringsClients = step?.kind === 'drain' || (step?.kind === 'share' && step.percent > 0);
  if (!bringsClients || lackAssets.length === 0) return step;
  const reason = waitReason('unknown', 'the assets to arrive');
  return waitFor(observation, 'assets', null, reason, `not yet on ${nameSome(lackAssets, 3)}`, 0);
}

/** However a deployment ends, it first stops the processes that do not serve. Before a last job, it has done so. */
function stopBesideFirst(
  observation: ServiceObservation,
  record: DeploymentRecord,
  step: DeploymentStep,
): DeploymentStep {
  if (step.kind !== 'finish' || endsWithJob(record)) return step;
  const stopping = planStopBeside(observation, record, step.outcome === 'committed' ? 'told' : 'exited');
  return 'left' in stopping ? step : stopping;
}
