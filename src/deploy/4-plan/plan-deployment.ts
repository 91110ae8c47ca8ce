/** The planner's rules for a deployment as a whole: the order of hosts, when it stops, and how it ends. Pure. */

import { idleCheckMaxMs } from '../../ports/services.ts';
import { busyNodes, findNode, waited } from '../../rollout/observation.ts';
import { failureOf, planCanary, waitForAnswer } from '../../rollout/plan.ts';
import { currentTask, inFlightPhases, isOpen, releaseFailureKinds } from '../../rollout/record.ts';
import { planStaging } from '../../rollout/staging.ts';
import { type WaitReason, waitFor } from '../../rollout/waits.ts';
import { isSteady } from '../3-observe/observe.ts';
import { hasWeb } from '../model/processes.ts';
import {
  type DeploymentRecord,
  type DeploymentStep,
  type DeploymentStrategy,
  type HostFailure,
  type HostTask,
  hostResponds,
  isDown,
  observedWeb,
  type ServiceObservation,
} from '../model/record.ts';
import {
  checkLogAdvice,
  isBackOnOldRelease,
  isRevertible,
  nameSome,
  retires,
  revertsOnStop,
  shouldServe,
  timingOf,
  willRevert,
} from '../model/task-rules.ts';
import { hostTimerKey, readHostTimer } from '../model/timers.ts';
import { nextMember, passGate } from '../quorum/gate.ts';
import { joinGroup, startsNext } from '../quorum/together.ts';
import { planEnd, planMember } from '../quorum/verdict.ts';
import { planFinalSnapshots, planSnapshots } from '../snapshots/plan-migration.ts';
import { planUnreachable, stopAt } from './plan-host.ts';
import { awaitsFirstJob, endsWithJob, jobCandidates, planJob, planJobStart, planLastJob } from './plan-job.ts';
import { goalAfterCommit, planStopBeside, planStopCandidates, waitForOldProcesses } from './plan-old-processes.ts';
import { isAtMoment, planFloorAtEnd, planOneWay, withFloorAdvice } from './plan-one-way.ts';
import { isBesideStep, planFirstSwitch, planNextSwitch, planOverlappingHost } from './plan-overlap.ts';
import { planPagesAtEnd, planPagesBefore, withBreakageAdvice } from './plan-pages.ts';
import { drainStep, isLastInRotation, waitForOthers } from './plan-rotation.ts';
import { planShare } from './plan-share.ts';
import { waitReason } from './waits.ts';
import { deploymentStepWaitReason } from './words.ts';

/** The timers of this file that belong to no host. model/timers.ts names those of a host. */
type DeploymentTimer = 'assets' | 'pause' | 'last:clean:';

const readDeploymentTimer = (observation: ServiceObservation, timer: DeploymentTimer): number =>
  waited(observation, timer);

const waitWithoutLimit = (
  observation: ServiceObservation,
  timer: DeploymentTimer,
  reason: WaitReason,
  seen: string,
): DeploymentStep => waitFor(observation, timer, null, reason, seen, 0);

export const deploymentRules: DeploymentStrategy['rules'] = {
  planBetweenHosts(observation, record) {
    const step = planPagesAtEnd(observation, record, () => {
      const planned = planEnd(observation, record, assetsFirst(observation, planBetweenHosts(observation, record)));
      return stopBesideFirst(observation, record, planned);
    });
    return withBreakageAdvice(record, withFloorAdvice(record, step));
  },
  planActive: (observation, record, task) =>
    planMember(observation, record, task, (now) => planOverlappingHost(observation, now, task)),
  planAnother: (observation, record, task) => assetsFirst(observation, planAnother(observation, record, task)),
  planTogether: (observation, record, active) => assetsFirst(observation, planTogether(observation, record, active)),
  isAside: isBesideStep,
  stepWaitReason: deploymentStepWaitReason,
};

/** A page from one host loads its assets from any other, so no host begins its switch or a share while one lacks them. */
function assetsFirst<S extends DeploymentStep | null>(observation: ServiceObservation, step: S): S | DeploymentStep {
  const { lackAssets = [] } = observation;
  const bringsClients = step?.kind === 'drain' || (step?.kind === 'share' && step.percent > 0);
  if (!bringsClients || lackAssets.length === 0) return step;
  const reason = waitReason('unknown', 'the assets to arrive');
  return waitWithoutLimit(observation, 'assets', reason, `not yet on ${nameSome(lackAssets, 3)}`);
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

/** Plans a further host in a deployment that overlaps. Its revert does not wait until the hosts in flight are done. */
function planTogether(
  observation: ServiceObservation,
  record: DeploymentRecord,
  active: HostTask[],
): DeploymentStep | null {
  if (!record.deployment.overlap) return joinGroup(observation, record);
  if (!record.revertBegun && willRevert(record)) {
    const isBack = ({ nodeId, phase }: HostTask): boolean => {
      const report = findNode(observation, nodeId)?.instance;
      return phase === 'rolling-back' && report?.trial === null && report.lastRollback?.updateId === record.id;
    };
    return active.every(isBack) && canRevert(record) ? { kind: 'revert' } : null;
  }
  if (record.state === 'stopping' || record.requested !== null || record.tasks.some(stopsRevert)) return null;
  const planned = planNextSwitch(observation, record, active);
  if (planned === null) {
    const staging = record.revertBegun ? planStage(observation, record, record.tasks.filter(isOpen)) : null;
    return staging?.kind === 'stage' ? staging : null;
  }
  if (!('next' in planned)) return planned;
  if (!record.revertBegun && exceedsWebAtOnce(observation, record, planned.next)) return null;
  return checkDeployed(observation, record) === null ? drainStep(observation, record, planned.next) : null;
}

/** Plans a further host while others are in flight (`atOnce`). */
function planAnother(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): DeploymentStep | null {
  const { overlap, quorum } = record.deployment;
  if (overlap || quorum || isAtMoment(observation, record, [task])) return null;
  // A host also counts as in flight while its staging step returns, which is before the migration.
  if (awaitsFirstJob(record)) return null;
  if (waitForOldProcesses(observation, record) !== null) return null;
  const comesFirst = (other: HostTask): boolean =>
    other.phase === 'pending' ||
    (retires(task) && !retires(other) && (isOpen(other) || inFlightPhases.includes(other.phase)));
  if (record.tasks.some(comesFirst) || isLastInRotation(observation, record, task)) return null;
  if (exceedsWebAtOnce(observation, record, task)) return null;
  return checkDeployed(observation, record) ?? beginHost(observation, record, task);
}

/** Many hosts with workers alone must not raise the number of hosts whose `web` is interrupted. */
function exceedsWebAtOnce(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): boolean {
  const { webAtOnce } = record.deployment;
  if (webAtOnce === undefined) return false;
  const busy = busyNodes(observation);
  const runsWeb = ({ nodeId }: HostTask): boolean => observedWeb(findNode(observation, nodeId)) !== 'absent';
  const inFlight = record.tasks.filter(({ nodeId, phase }) => inFlightPhases.includes(phase) || busy.has(nodeId));
  return runsWeb(task) && inFlight.filter(runsWeb).length >= webAtOnce;
}

const beginHost = (observation: ServiceObservation, record: DeploymentRecord, task: HostTask): DeploymentStep =>
  waitForOthers(observation, record, task) ?? passGate(observation, record, task, drainStep(observation, record, task));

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
}

export type CourseDecision =
  | { kind: 'await-answer' }
  | { kind: 'follow-job'; step: DeploymentStep }
  | { kind: 'stop' }
  | { kind: 'stop-at'; task: HostTask }
  | { kind: 'begin-revert' }
  | { kind: 'finish-revert' }
  | { kind: 'continue' };

function courseFactsOf(observation: ServiceObservation, record: DeploymentRecord): CourseFacts {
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
  };
}

export function decideCourse(facts: CourseFacts): CourseDecision {
  const { job, request } = facts;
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
  return { kind: 'continue' };
}

function planBetweenHosts(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep {
  const facts = courseFactsOf(observation, record);
  const decision = decideCourse(facts);
  switch (decision.kind) {
    case 'await-answer':
      return waitForAnswer(observation, deploymentStepWaitReason);
    case 'follow-job':
      return decision.step;
    case 'stop':
      return planStop(record);
    case 'stop-at':
      return stopAt(record, decision.task);
    case 'begin-revert':
      return { kind: 'revert' };
    case 'finish-revert':
      return finishRevert(record);
    case 'continue':
      return (
        checkDeployed(observation, record) ??
        checkProgress(observation, record, facts.open) ??
        planOpen(observation, record, facts.open)
      );
  }
}

/** Returns null if all responding hosts have their release. */
function planStage(observation: ServiceObservation, record: DeploymentRecord, open: HostTask[]): DeploymentStep | null {
  const unstaged = open.filter(
    ({ nodeId, phase }) => phase === 'pending' && hostResponds(findNode(observation, nodeId)),
  );
  if (unstaged.length > 0) {
    const { sources = [] } = record.deployment;
    // Hosts that have the release, and may lack only their secrets, must not wait for a source.
    const needsSource = unstaged.some(({ nodeId, from, to }) => from?.buildHash !== to && !sources.includes(nodeId));
    const mayWait = needsSource && record.deployment.isOriginal !== true;
    // A host that failed may not have the release, so it is no source.
    return planStaging(
      { hasCopy: ({ instance }, release) => instance?.staged.includes(release) === true },
      mayWait ? observation : { ...observation, waits: { ...observation.waits, source: Number.POSITIVE_INFINITY } },
      { ...record, tasks: record.tasks.filter(({ phase }) => phase !== 'failed') },
      unstaged,
    );
  }
  return null;
}

/** The stages of a deployment that continues, in their order. The first one that has a step returns it. */
function planOpen(observation: ServiceObservation, record: DeploymentRecord, open: HostTask[]): DeploymentStep {
  // Hosts that only have to move their traffic back wait for no staging.
  const switchBack = record.revertBegun ? planTogether(observation, record, []) : null;
  if (switchBack !== null) return switchBack;
  const preparation = planStage(observation, record, open) ?? waitForOldProcesses(observation, record);
  if (preparation !== null) return preparation;

  const next = nextMember(observation, record) ?? nextHost(observation, open);
  if (next === undefined) return record.revertBegun ? finishRevert(record) : planAfterHosts(observation, record);

  const share = planShare(observation, record);
  if (share !== null) return share;
  if (record.requested === 'pause')
    return waitWithoutLimit(observation, 'pause', waitReason('operator'), `paused, ${open.length} hosts to go`);
  const firstJob = planFirstJob(observation, record, open);
  if (firstJob !== null) return firstJob;
  const canary = planCanary(observation, record, open.length);
  if (canary !== null) return canary;
  const starting = startsNext(observation, record, next);
  return planOneWay(observation, record, starting, () => planNextHost(observation, record, next));
}

/** A host whose `web` is down comes first, and hosts that retire come last. A silent host follows those that respond. */
function nextHost(observation: ServiceObservation, open: HostTask[]): HostTask | undefined {
  const rankOf = (task: HostTask): number => {
    const node = findNode(observation, task.nodeId);
    if (retires(task)) return hostResponds(node) ? 3 : 4;
    if (!hostResponds(node)) return 2;
    return isDown(observedWeb(node)) ? 0 : 1;
  };
  return open.toSorted((one, two) => rankOf(one) - rankOf(two))[0];
}

/** Starts the job before the hosts, after its snapshots and pages. Returns null if no such job waits to start. */
function planFirstJob(
  observation: ServiceObservation,
  record: DeploymentRecord,
  open: HostTask[],
): DeploymentStep | null {
  const [jobHost] = jobCandidates(record, 'before-hosts');
  if (jobHost === undefined) return null;
  const start = (): DeploymentStep => {
    const snapshots = planSnapshots(observation, record, 'snapshots');
    if (snapshots !== null) return snapshots;
    const job = planJobStart(observation, record, 'before-hosts');
    if (job === null) return planUnreachable(observation, record, jobHost);
    const pages = job.kind === 'job' ? planPagesBefore(observation, record, job.nodeId) : null;
    return pages ?? job;
  };
  return record.deployment.oneWay?.at === 'release-command' ? planOneWay(observation, record, open, start) : start();
}

/** Plans what follows the last host, up to the end of a committed deployment. */
function planAfterHosts(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep {
  const stopping = planStopBeside(observation, record, goalAfterCommit(record));
  if (!('left' in stopping)) return stopping;
  const remaining =
    planFloorAtEnd(observation, record) ??
    planClean(observation, record) ??
    planLastJob(observation, record, stopping.left);
  return remaining ?? { kind: 'finish', outcome: 'committed', operatorMust: null };
}

/**
 * A removal deletes the files before it ends, because a new service of the same name may follow at once. Nothing can
 * stop it after its snapshots, and the next leader repeats the step.
 */
function planClean(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  if (record.kind !== 'update' || record.deployment.action !== 'remove') return null;
  const isDue = readDeploymentTimer(observation, 'last:clean:') === 0;
  return planFinalSnapshots(observation, record) ?? (isDue ? { kind: 'clean' } : null);
}

function planNextHost(observation: ServiceObservation, record: DeploymentRecord, next: HostTask): DeploymentStep {
  const planned = planStopCandidates(observation, record) ?? planFirstSwitch(observation, record);
  if (planned !== null) return 'next' in planned ? drainStep(observation, record, planned.next) : planned;
  return hostResponds(findNode(observation, next.nodeId))
    ? beginHost(observation, record, next)
    : planUnreachable(observation, record, next);
}

/** Stops if a deployed host has turned unhealthy, and waits while one proves itself after a restart. */
function checkDeployed(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  if (record.revertBegun) return null;
  let waiting: DeploymentStep | null = null;
  for (const task of record.tasks) {
    const { nodeId } = task;
    const report = findNode(observation, nodeId)?.instance;
    if (task.phase !== 'committed' || report === undefined || !shouldServe(record, task)) continue;
    if (report.state === 'stopped' || isSteady(record, task, report)) continue;
    const { readyMs, soakMs } = timingOf(record, task);
    // Only a further check can prove the soak, and after the commit the host checks rarely.
    const limitMs = readyMs + soakMs + (report.state === 'healthy' ? idleCheckMaxMs : 0);
    const seen = report.reason || 'it was restarted';
    // A member may fail its check during an election.
    const hasFailed = report.state === 'unhealthy' && record.deployment.quorum === undefined;
    if (hasFailed || readHostTimer(observation, 'unwell', nodeId) >= limitMs) {
      const wanted = `${record.service} to stay healthy on ${nodeId}`;
      return planStop(
        record,
        failureOf(
          task,
          'stability',
          `became unhealthy after its commit: ${seen}`,
          wanted,
          checkLogAdvice(record, nodeId),
        ),
      );
    }
    waiting ??= waitFor(
      observation,
      hostTimerKey('unwell', nodeId),
      nodeId,
      waitReason('updated-node-health', nodeId),
      seen,
      limitMs,
    );
  }
  return waiting;
}

/** Stops before the end, and before any host retires, if the deployment has succeeded nowhere. */
function checkProgress(
  observation: ServiceObservation,
  record: DeploymentRecord,
  open: HostTask[],
): DeploymentStep | null {
  const main = record.tasks.filter((task) => !retires(task) || record.deployment.action === 'remove');
  if (record.revertBegun || main.some(isOpen) || hasSucceeded(observation, record, main)) return null;
  const failures = main.flatMap(({ failure }) => failure ?? []);
  const failure = failures.find(({ kind }) => releaseFailureKinds.includes(kind)) ?? failures[0];
  if (failure !== undefined) return planStop(record, failure);
  const [first] = main;
  const isHealthy = ({ nodeId }: HostTask): boolean => {
    const node = findNode(observation, nodeId);
    return (hasWeb(record.deployment.settings) ? observedWeb(node) : node?.instanceState) === 'healthy';
  };
  if (first === undefined || open.length === 0 || main.some(isHealthy)) return null;
  return planStop(
    record,
    failureOf(
      first,
      'unknown',
      'no remaining host is healthy',
      'a healthy host before others retire',
      checkLogAdvice(record, first.nodeId),
    ),
  );
}

/** Where the release has failed, a host that runs nothing proves nothing, and one without `web` nothing about `web`. */
function hasSucceeded(observation: ServiceObservation, record: DeploymentRecord, tasks: HostTask[]): boolean {
  if (!tasks.some(({ phase }) => phase === 'committed')) return false;
  const failed = tasks.filter(
    (task) => task.failure !== null && releaseFailureKinds.includes(task.failure.kind) && shouldServe(record, task),
  );
  const needsWeb = hasWeb(record.deployment.settings) && failed.some(({ webBefore }) => webBefore !== 'absent');
  const proves = ({ nodeId, phase }: HostTask): boolean => {
    if (phase !== 'committed' && phase !== 'skipped') return false;
    const node = findNode(observation, nodeId);
    return needsWeb ? observedWeb(node) !== 'absent' : !node?.runsNothing;
  };
  return failed.length === 0 || tasks.some(proves);
}

const canRevert = (record: DeploymentRecord): boolean =>
  record.tasks.some((task) => task.phase === 'committed' && isRevertible(record, task));

/** @param failure the reason, if the record does not have it yet */
function planStop(record: DeploymentRecord, failure?: HostFailure): DeploymentStep {
  const reason = failure === undefined ? {} : { failure };
  if (revertsOnStop(record) && canRevert(record)) return { kind: 'revert', ...reason };
  const { isFirst, action, beside } = record.deployment;
  // The host may recover while the processes beside stop, and the deployment must not continue without them.
  if (failure !== undefined && beside !== undefined && record.state === 'running') return { kind: 'overlap', failure };
  const isRolledBack = !isFirst && action !== 'restart' && record.tasks.some(isBackOnOldRelease);
  return { kind: 'finish', outcome: isRolledBack ? 'rolled-back' : 'failed', operatorMust: null, ...reason };
}

/** A revert passes hosts that are down or unreachable. It stops if the old release fails on a host that served. */
function stopsRevert({ direction, phase, failure, stateBefore }: HostTask): boolean {
  if (direction !== 'back' || failure === null) return false;
  return (
    failure.kind === 'operator' ||
    failure.kind === 'quorum' ||
    ((phase === 'rolled-back' || failure.beside === true) && !isDown(stateBefore) && failure.excused !== true)
  );
}

function finishRevert(record: DeploymentRecord): DeploymentStep {
  const left = record.tasks.filter(
    ({ direction, phase, failure }) => direction === 'back' && phase !== 'committed' && failure?.postponed !== true,
  );
  const { service, failure } = record;
  const { isFirst, action } = record.deployment;
  if (left.length === 0) {
    const hasFailed = isFirst && failure !== null && failure.kind !== 'operator';
    return { kind: 'finish', outcome: hasFailed ? 'failed' : 'reverted', operatorMust: null };
  }
  const repair = action === 'secrets' ? 'start' : 'rollback';
  const command = `claudecluster ${isFirst ? 'services remove' : repair} ${service}`;
  const requiredAction = `the revert did not complete on ${left.map(({ nodeId }) => nodeId).join(', ')}: check \`claudecluster services show ${service}\`, then deploy a fixed release or run \`${command}\``;
  return { kind: 'finish', outcome: 'failed', operatorMust: requiredAction };
}
