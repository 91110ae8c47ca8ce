/**
 * Computes the next step from an observation and the record. Pure: the same input gives the same step on any node.
 * Crash recovery needs no code of its own, because the next leader calls `plan` with the same record (P5).
 * This file plans the update as a whole: staging, the order of nodes, pauses and the end. plan-node.ts plans one node.
 */
import { speaks } from './features.ts';
import {
  busyNodes,
  findNode,
  isNodeHealthy,
  isResponding,
  type NodeObservation,
  noAnswer,
  type Observation,
  waited,
} from './observation.ts';
import { detectRollback, failStep, planActive, planNext, waitFor } from './plan-node.ts';
import { inFlightPhases, type NodeTask, nodeOf, type Step, type UpdateRecord } from './record.ts';
import { stepWaitReason, waitCode, waitReason } from './waits.ts';

/** The rules in which a deployment differs from an update. */
export interface PlanRules {
  /** Plans a node in flight. */
  planActive(observation: Observation, record: UpdateRecord, task: NodeTask): Step;
  /** Returns the `drain` of the next node if it may be taken out of service. */
  planNext(observation: Observation, record: UpdateRecord, task: NodeTask): Step;
  /** Plans while no node is in flight. */
  planBetweenNodes(observation: Observation, record: UpdateRecord): Step;
}

export const updateRules: PlanRules = { planActive, planNext, planBetweenNodes };

export function plan(observation: Observation, record: UpdateRecord, rules = updateRules): Step {
  const busy = busyNodes(observation);
  // A concurrent step may not be recorded yet, but its node already counts as in flight.
  const active = record.tasks.filter(
    (task) => inFlightPhases.includes(task.phase) || (task.phase === 'staged' && busy.has(task.nodeId)),
  );
  const steps = active
    .filter((task) => !busy.has(task.nodeId))
    .map((task) => rules.planActive(observation, record, task));
  // Plan each worker's wait once, so that all timers start now and not one after another.
  const unstartedWait = steps.find((one) => one.kind === 'await' && waited(observation, one.key) === 0);
  const actionStep = steps.find((one) => one.kind !== 'await') ?? planMoreWorkers(observation, record, active, rules);
  const step = actionStep ?? unstartedWait ?? planStagingDuringTrial(observation, record, active) ?? steps[0];
  if (step !== undefined) return step;
  if (active.length > 0) return waitForAnswer(observation);
  return rules.planBetweenNodes(observation, record);
}

function planBetweenNodes(observation: Observation, record: UpdateRecord): Step {
  // Check this even if the update is already stopping: the final record must be correct for every node.
  const probationRollback = planProbationRollback(observation, record);
  if (probationRollback !== null) return probationRollback;
  const revertFailed = record.tasks.some(
    (task) => task.direction === 'back' && (task.phase === 'failed' || task.phase === 'rolled-back'),
  );
  if (record.state === 'stopping' || revertFailed) return planAfterFailure(record);
  return planForward(observation, record);
}

/** Returns the keys of the waits of all nodes in flight, so that their timers run concurrently. */
export function awaited(observation: Observation, record: UpdateRecord, rules = updateRules): string[] {
  const busy = busyNodes(observation);
  const active = record.tasks.filter((task) => inFlightPhases.includes(task.phase) && !busy.has(task.nodeId));
  const steps = active.map((task) => rules.planActive(observation, record, task));
  return steps.flatMap((step) => (step.kind === 'await' ? [step.key] : []));
}

/** Waits while every node in flight is running a command. Each command has its own timeout. */
export function waitForAnswer(observation: Observation): Step {
  const [first, ...others] = observation.underWay ?? [];
  const nodeId = first === undefined ? null : nodeOf(first);
  const seen = others.length === 0 ? 'in progress' : `in progress, along with ${others.length} more`;
  return waitFor(
    observation,
    'answer',
    nodeId,
    first === undefined ? waitReason('response') : stepWaitReason(first),
    seen,
    0,
  );
}

function planAfterFailure(record: UpdateRecord): Step {
  const hasUpdatedNodes = record.tasks.some((task) => task.direction === 'forward' && task.phase === 'committed');
  const stuck = record.tasks.find((task) => task.phase === 'failed' && task.failure?.phase === 'rolling-back');
  // A node that failed to roll back may restart at any moment, so no other node is taken out of service (P1).
  if (stuck?.failure) {
    return { kind: 'finish', outcome: 'failed', operatorMust: stuck.failure.next };
  }
  // An abort keeps the updated nodes as they are, regardless of `onFailure`.
  const automatic = record.options.onFailure === 'revert' && record.requested !== 'abort';
  const asked = record.requested === 'revert' || automatic;
  if (asked && hasUpdatedNodes && !record.revertBegun) return { kind: 'revert' };
  if (record.revertBegun) {
    const stoppedAt = record.tasks.findLast((task) => task.failure !== null)?.nodeId ?? 'a node';
    return {
      kind: 'finish',
      outcome: 'failed',
      operatorMust: `the revert stopped at ${stoppedAt}: see \`claudecluster updates show ${record.id}\`, repair that node, then start an update to the release that you want`,
    };
  }
  const rolledBack = record.tasks.some((task) => task.phase === 'rolled-back');
  return { kind: 'finish', outcome: rolledBack ? 'rolled-back' : 'failed', operatorMust: null };
}

function planForward(observation: Observation, record: UpdateRecord): Step {
  if (record.requested === 'abort') return stopHere(observation, record, 'aborted by an operator');
  if (record.requested === 'revert' && !record.revertBegun) {
    const hasUpdatedNodes = record.tasks.some((task) => task.phase === 'committed');
    return hasUpdatedNodes ? { kind: 'revert' } : stopHere(observation, record, 'an operator requested a revert');
  }

  const unstaged = record.tasks.filter((task) => task.phase === 'pending');
  const answers = (task: NodeTask): boolean => isResponding(findNode(observation, task.nodeId));
  // A revert needs no transfer, so a node that does not respond does not delay the others.
  const due = record.revertBegun ? unstaged.filter(answers) : dueBeforeNextNode(observation, record, unstaged);
  if (due.length > 0) return planStaging(observation, record, due);
  if (record.options.rehearse && !record.rehearsed && !record.revertBegun) return planRehearsal(observation, record);

  const open = record.tasks.filter((task) => task.phase === 'staged');
  if (open.length === 0) {
    if (unstaged.length > 0) return planStaging(observation, record, unstaged);
    return { kind: 'finish', outcome: record.revertBegun ? 'reverted' : 'committed', operatorMust: null };
  }
  if (record.requested === 'pause') {
    return waitFor(observation, 'pause', null, waitReason('operator'), `paused, ${open.length} nodes to go`, 0);
  }
  const canary = planCanary(observation, record, open.length);
  if (canary !== null) return canary;
  // The leader is updated last, regardless of its position in the list.
  const others = open.filter((task) => task.nodeId !== observation.self);
  // A revert takes an unhealthy node first, because the others need it for the quorum. Nodes that do not respond come
  // after those that do.
  const reachable = others.filter(answers);
  const unhealthy = reachable.find((task) => task.direction === 'back' && !isNodeHealthy(observation, task.nodeId));
  const nextInOrder = record.revertBegun ? (reachable[0] ?? others[0]) : others[0];
  const next = unhealthy ?? nextInOrder ?? open[0];
  return next === undefined ? stopHere(observation, record, 'no node left') : planNext(observation, record, next);
}

/** Detects a probation rollback of a committed node, which stops the update immediately. */
function planProbationRollback(observation: Observation, record: UpdateRecord): Step | null {
  if (record.revertBegun) return null;
  for (const task of record.tasks) {
    if (task.phase !== 'committed') continue;
    const node = findNode(observation, task.nodeId);
    // The running release decides, whether or not the node recorded a reason.
    if (node?.health?.healthy !== true) continue;
    const failure = detectRollback(record, task, node);
    if (failure !== null) return { kind: 'rolledBack', nodeId: task.nodeId, failure };
  }
  return null;
}

/** Starts another worker if only workers are in flight. A voter is always updated alone (P1). */
function planMoreWorkers(
  observation: Observation,
  record: UpdateRecord,
  active: NodeTask[],
  rules: PlanRules,
): Step | null {
  const { canary, maxUnavailableWorkers } = record.options;
  const mayContinue = record.failure === null && record.requested === null && (!canary || record.canaryPassed);
  if (!mayContinue || active.length === 0 || active.length >= maxUnavailableWorkers) return null;
  if (active.some((task) => task.role !== 'worker')) return null;
  // A worker whose staging step is still returning begins no wave: other transfers or the rehearsal may be due first.
  const isStaging = observation.underWay?.some(({ kind }) => kind === 'stage') === true;
  if (isStaging && record.deployment === undefined) return null;
  const next = record.tasks.find((task) => task.phase === 'staged' && !active.includes(task));
  if (next === undefined || next.role !== 'worker') return null;
  const step = rules.planNext(observation, record, next);
  return step.kind === 'drain' ? step : null;
}

/** Plans the rollback rehearsal. No node is out of service yet, so one that does not respond gets the gate timeout. */
function planRehearsal(observation: Observation, record: UpdateRecord): Step {
  const staged = record.tasks.filter((task) => task.phase === 'staged');
  const nodes = staged.map(({ nodeId, address }) => ({ nodeId, address }));
  const step: Step = { kind: 'rehearse', nodes, release: record.target.buildHash };
  const unresponsive = staged.find((task) => !isResponding(findNode(observation, task.nodeId)));
  const blamed = unresponsive ?? staged[0];
  const { gateTimeoutMs } = record.options;
  if (blamed === undefined || waited(observation, 'first:rehearse:') < gateTimeoutMs) return step;
  const { waiting } = record;
  const last = waiting !== null && waitCode(waiting) === 'step-rehearse' ? waiting.seen : 'no answer';
  const seen = unresponsive === undefined ? last : `no answer: ${noAnswer(findNode(observation, unresponsive.nodeId))}`;
  const wanted = `a completed rollback rehearsal within ${gateTimeoutMs} ms`;
  const next = `check the log of ${blamed.nodeId}, fix the cause, then start the update again`;
  return failStep(blamed, 'rehearsal', seen, wanted, next, []);
}

/** Pauses after the first node until an operator resumes the update or the canary period ends. */
export function planCanary(observation: Observation, record: UpdateRecord, toGo: number): Step | null {
  const { canary, canaryMs } = record.options;
  const first = record.tasks.find((task) => task.phase === 'committed');
  if (!canary || record.canaryPassed || record.revertBegun || first === undefined) return null;
  if (canaryMs > 0 && waited(observation, 'canary') >= canaryMs) return { kind: 'canaryPassed' };
  const seen = `the canary ${first.nodeId} is committed, ${toGo} nodes to go`;
  return waitFor(observation, 'canary', first.nodeId, waitReason('operator'), seen, canaryMs);
}

/** Stops the update while no node is in flight. The reason is recorded on the next task. */
function stopHere(observation: Observation, record: UpdateRecord, why: string): Step {
  const open = record.tasks.find((task) => task.phase === 'pending' || task.phase === 'staged');
  if (open === undefined) {
    return { kind: 'finish', outcome: record.revertBegun ? 'reverted' : 'committed', operatorMust: null };
  }
  return {
    kind: 'failed',
    nodeId: open.nodeId,
    failure: {
      nodeId: open.nodeId,
      kind: 'operator',
      phase: open.phase,
      seen: why,
      wanted: 'the update to continue',
      next: 'start a new update when you are ready',
      evidence: [`leader ${observation.self}, epoch ${observation.epoch}`],
    },
  };
}

/** Whether workers may be staged during the first voter's trial. A rehearsal or a canary stages all nodes first. */
function overlapsStaging(record: UpdateRecord): boolean {
  const { deployment, state, requested, options } = record;
  if (deployment !== undefined || options.rehearse || options.canary) return false;
  return state === 'running' && requested === null && speaks(record, 'staging during a trial');
}

/**
 * Returns the tasks to stage before the next node is drained. Only the first voter does not wait for the workers. So no
 * node switches during a transfer, and a worker that cannot be staged stops the update after one voter.
 */
function dueBeforeNextNode(observation: Observation, record: UpdateRecord, unstaged: NodeTask[]): NodeTask[] {
  const { self } = observation;
  const first = record.tasks.find(({ nodeId, phase }) => nodeId !== self && phase !== 'skipped');
  const hasUpdatedNodes = record.tasks.some(({ phase }) => phase === 'committed');
  if (!overlapsStaging(record) || first?.role !== 'voter' || hasUpdatedNodes) return unstaged;
  const mayWait = ({ nodeId, role }: NodeTask): boolean => role === 'worker' && nodeId !== self;
  // Transfers may have begun during a pause. An offline worker must stop the update before any node has changed.
  const busy = busyNodes(observation);
  const isIdle = ({ nodeId }: NodeTask): boolean => !busy.has(nodeId) && isResponding(findNode(observation, nodeId));
  return unstaged.filter(mayWait).every(isIdle) ? unstaged.filter((task) => !mayWait(task)) : unstaged;
}

/** Stages another worker while a healthy voter is on trial. That voter is no source, because it may roll back. */
function planStagingDuringTrial(observation: Observation, record: UpdateRecord, active: NodeTask[]): Step | null {
  const voter = active.find(({ role, phase }) => role === 'voter' && phase === 'trial');
  if (voter === undefined || !overlapsStaging(record) || !isNodeHealthy(observation, voter.nodeId)) return null;
  const due = record.tasks.filter(({ phase }) => phase === 'pending');
  const nodes = observation.nodes.filter(({ nodeId }) => nodeId !== voter.nodeId);
  const step = planStaging({ ...observation, nodes }, record, due);
  // Without any source, `planStaging` finally tries the leader, which may be that voter.
  return step.kind === 'stage' && step.from !== voter.nodeId ? step : null;
}

/** Transfers that one node serves at a time. */
const servedAtOnce = 2;
/** Delay between two attempts to stage a node, ms. */
const tryAgainMs = 1_000;
/** Number of attempts before staging a node fails. Each attempt uses another source if there is one. */
export const stageAttempts = 3;

/**
 * Chooses the next node to stage, and its source. Every node that has the release serves two others at a time, so N
 * nodes take about log2(N) rounds. A source that fails is replaced.
 * @param due tasks whose node does not have its release yet
 */
export function planStaging(observation: Observation, record: UpdateRecord, due: NodeTask[]): Step {
  const busy = busyNodes(observation);
  // The revert of an update does not wait for the remaining transfers of its target.
  const abandoned = record.revertBegun && record.deployment === undefined ? record.target.buildHash : null;
  const transfers = (observation.underWay ?? [])
    .filter((step) => step.kind === 'stage')
    .filter(({ release }) => release !== abandoned);
  const { stageConcurrency, gateTimeoutMs } = record.options;
  const full = stageConcurrency > 0 && transfers.length >= stageConcurrency;
  const free = full ? [] : due.filter((task) => !busy.has(task.nodeId));
  const served = new Map<string, number>();
  for (const { from } of transfers) served.set(from, (served.get(from) ?? 0) + 1);
  const holders = new Map<string, string[]>();
  for (const task of free) {
    const known = holders.get(task.to) ?? holdersOf(observation, record, task.to);
    holders.set(task.to, known);
    const step = stageFrom(observation, task, known, { served, patientMs: record.revertBegun ? 0 : gateTimeoutMs });
    if (step !== null) return step;
  }
  const [first] = free.length > 0 ? free : due;
  const release = first?.to ?? record.target.buildHash;
  if (transfers.length > 0 || free.some((task) => hasJustFailed(observation, task))) {
    const seen = `${due.length} remaining, ${transfers.length} in progress`;
    return waitFor(observation, 'staging', null, waitReason('staging', release.slice(0, 12)), seen, 0);
  }
  // The previous leader died before any other node had the release. It may return soon (P5).
  const reason = waitReason('source', release.slice(0, 12));
  return waitFor(observation, 'source', null, reason, 'no responding node has it', gateTimeoutMs);
}

function hasJustFailed(observation: Observation, { to, nodeId }: NodeTask): boolean {
  const last = waited(observation, `last:stage:${to}:${nodeId}`);
  return last > 0 && last < tryAgainMs;
}

/** Returns the nodes that report an intact copy of the release or were staged by this update, the leader first. */
function holdersOf(observation: Observation, record: UpdateRecord, release: string): string[] {
  const staged = new Set(
    record.tasks.filter(({ to, phase }) => to === release && phase !== 'pending').map(({ nodeId }) => nodeId),
  );
  const has = (node: NodeObservation): boolean =>
    node.asked === false ? staged.has(node.nodeId) && isResponding(node) : hasIntactCopy(node, release);
  const found = observation.nodes.filter(has).map(({ nodeId }) => nodeId);
  const { self } = observation;
  return found.includes(self) ? [self, ...found.filter((nodeId) => nodeId !== self)] : found;
}

/** Whether the node reports the release as on disk and not damaged. */
function hasIntactCopy({ health }: NodeObservation, release: string): boolean {
  return health?.staged.includes(release) === true && !health.damage?.some((one) => one.release === release);
}

interface Sources {
  /** Number of running transfers, by source. */
  served: Map<string, number>;
  /** How long to wait for a source or a response, ms. */
  patientMs: number;
}

/** Returns null if no source is available now. */
function stageFrom(
  observation: Observation,
  task: NodeTask,
  holders: string[],
  { served, patientMs }: Sources,
): Step | null {
  const { nodeId, address, to } = task;
  const mark = `${to}:${nodeId}`;
  if (hasJustFailed(observation, task)) return null;
  let attempt = 1;
  while (waited(observation, `try-${attempt}:${mark}`) > 0) attempt += 1;
  const patient = waited(observation, `first:stage:${mark}`) < patientMs;
  const step = (from: string): Step => ({
    kind: 'stage',
    nodes: [{ nodeId, address }],
    release: to,
    from,
    attempt,
    patient,
  });
  // A release that is already on the node is only verified. It needs a source only if it turns out to be damaged.
  const node = findNode(observation, nodeId);
  if (attempt === 1 && node !== undefined && hasIntactCopy(node, to)) return step(nodeId);
  const others = holders.filter((one) => one !== nodeId);
  if (others.length === 0) {
    const waitsForSource = waited(observation, 'source') < patientMs;
    return waitsForSource ? null : step(holders[0] ?? observation.self);
  }
  const fresh = others.filter((one) => waited(observation, `from:${one}:${mark}`) === 0);
  const usableSources = (fresh.length > 0 ? fresh : others).filter((one) => (served.get(one) ?? 0) < servedAtOnce);
  const least = Math.min(...usableSources.map((one) => served.get(one) ?? 0));
  const source = usableSources.find((one) => (served.get(one) ?? 0) === least);
  return source === undefined ? null : step(source);
}
