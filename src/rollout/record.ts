/**
 * The record of a rollout and its parts: tasks, phases, steps, failures and events. It is plain JSON and holds the
 * complete state, so the next leader can continue from it (P5). Each strategy adds fields of its own.
 * change.ts enforces the legal transitions, and `scripts/draw-states.js` draws their diagram from the same tables.
 */
import type { ReleaseRef, VersionInfo } from '../ports/release-info.ts';

export interface Rollout {
  v: 1;
  service: string;
  id: string;
  state: RolloutState;
  target: VersionInfo;
  /** The leader starts a 'straggler' rollout automatically for a node that missed one. */
  kind: 'update' | 'straggler' | 'reboot';
  /** The protocol that all nodes and the target supported at the start. Records of 0.1.0 lack it. */
  protocol?: number;
  /** Hash of the plan that the record was made from. */
  planHash: string;
  options: RolloutOptions;
  startedBy: string;
  startedAt: string;
  endedAt: string;
  /** The leader that drives the rollout, and its epoch. */
  leader: string;
  epoch: number;
  /** The tasks in their order. A revert appends its own. */
  tasks: Task[];
  /** The current step. It is written before it runs. */
  intent: AnyStep | null;
  /** What the rollout is waiting for. */
  waiting: Waiting | null;
  /** How many times the leadership of the cluster was handed over or taken over. */
  leaderMoves: number;
  failure: Failure | null;
  outcome: Outcome | null;
  /** An operator's request, which takes effect at the next safe point. */
  requested: 'pause' | 'abort' | 'revert' | null;
  /** The action required from an operator when the rollout cannot recover automatically. */
  operatorMust: string | null;
  /** Number of the last event written. */
  lastEvent: number;
  /** Whether an operator or the end of the canary period allowed the rollout to continue after the first node. */
  canaryPassed: boolean;
  /** Whether a revert has begun. It runs once, and a failed revert is not reverted. */
  revertBegun: boolean;
}

export type TaskOf<R extends Rollout> = R['tasks'][number];

/** Times are in milliseconds. */
export interface RolloutOptions {
  /** Starts allowed on trial before the node rolls back. Default 3. */
  bootsMax: number;
  /** Staging one node, transfer and verification. Default 600,000. */
  stageTimeoutMs: number;
  /** Nodes staged at once; 0: as many as there are sources for. Default 0. */
  stageConcurrency: number;
  /** How long to wait at a gate before the rollout stops. Default 60,000. */
  gateTimeoutMs: number;
  /** Rolling back one node, from the request to healthy on the known-good release. Default 180,000. */
  rollbackTimeoutMs: number;
  /** What happens to the nodes already updated when one fails. Default 'abort'. */
  onFailure: 'abort' | 'revert';
  /** Stop after the first node until an operator resumes, or for canaryMs. Default false. */
  canary: boolean;
  /** How long to watch the canary before continuing; 0: until an operator resumes. Default 0. */
  canaryMs: number;
  /** Hosts that may be out of service at once, if the strategy allows more than one. Default 1. */
  maxUnavailableWorkers: number;
}

export const defaultRolloutOptions: RolloutOptions = {
  bootsMax: 3,
  stageTimeoutMs: 600_000,
  stageConcurrency: 0,
  gateTimeoutMs: 60_000,
  rollbackTimeoutMs: 180_000,
  onFailure: 'abort',
  canary: false,
  canaryMs: 0,
  maxUnavailableWorkers: 1,
};

/** Time from "stable" until the commit is on disk: one poll and one node command, ms. */
export const commitMarginMs = 10_000;

/** A host's part of a rollout. */
export interface Task {
  nodeId: string;
  address: string;
  /** The previous release, or `null` if the node was offline and never reported one. */
  from: ReleaseRef | null;
  /** The buildHash of the release to run. */
  to: string;
  direction: 'forward' | 'back';
  phase: TaskPhase;
  /** The incarnation that ran before the switch: "restarted" means that it changed. */
  incarnationBefore: string;
  /** The incarnation that was seen healthy on trial. Only this one can become stable (P4). */
  incarnationTrial: string;
  /** Milliseconds by the acting leader's clock, per part: stage, drain, activate, health, stability, commit, rollback. */
  durations: Record<string, number>;
  bytesTransferred: number;
  failure: Failure | null;
}

/** What a rollout begins with. */
export type RolloutStart = Pick<
  Rollout,
  'service' | 'id' | 'kind' | 'target' | 'protocol' | 'planHash' | 'startedBy' | 'startedAt' | 'leader' | 'epoch'
>;

/** Returns the fields of a new record that do not depend on the strategy. */
export function newRollout(start: RolloutStart): Omit<Rollout, 'options' | 'tasks'> {
  return {
    v: 1,
    ...start,
    state: 'running',
    endedAt: '',
    intent: null,
    waiting: null,
    leaderMoves: 0,
    failure: null,
    outcome: null,
    requested: null,
    operatorMust: null,
    lastEvent: 0,
    canaryPassed: false,
    revertBegun: false,
  };
}

export function newTask(task: Pick<Task, 'nodeId' | 'address' | 'from' | 'to' | 'phase'>): Task {
  const untouched = { incarnationBefore: '', incarnationTrial: '', durations: {}, bytesTransferred: 0, failure: null };
  return { ...task, direction: 'forward', ...untouched };
}

/** Returns the node's latest task. A revert task follows the forward task. */
export function currentTask<R extends Rollout>(record: R, nodeId: string): TaskOf<R> {
  const task = record.tasks.findLast((one) => one.nodeId === nodeId);
  if (task === undefined) throw new Error(`update ${record.id} has no task for ${nodeId}`);
  return task;
}

/** Whether the task has not touched its host yet, apart from staging. */
export const isOpen = ({ phase }: Task): boolean => phase === 'pending' || phase === 'staged';

export function isEnded(record: Rollout): boolean {
  return endedStates.includes(record.state);
}

/** Whether an operator has ended it, and no failure. Its `outcome` says only what became of the host on trial. */
export const wasAborted = ({ state, failure }: Pick<Rollout, 'state' | 'failure'>): boolean =>
  state === 'aborted' && failure?.kind === 'operator';

/** The phase of a node in a rollout. `taskTransitions` has the legal transitions. */
export type TaskPhase =
  | 'pending' // nothing done yet
  | 'staged' // the verified tree is on its disk
  | 'draining' // it is reserved for this rollout, and accepts no new work
  | 'activating' // the switch was requested
  | 'trial' // the new incarnation runs the new release
  | 'committed'
  | 'rolling-back'
  | 'rolled-back'
  | 'failed' // failed before the switch, or did not complete its rollback
  | 'skipped'; // already runs the target

export type RolloutState =
  | 'running' // updating nodes
  | 'stopping' // a node failed and is rolling back
  | 'reverting' // returning updated nodes to their previous release
  | 'done' // every node committed
  | 'refused'
  | 'aborted' // stopped; updated nodes keep the new release
  | 'reverted';

export type Outcome = 'committed' | 'refused' | 'rolled-back' | 'reverted' | 'failed';

export const taskTransitions: Record<TaskPhase, readonly TaskPhase[]> = {
  pending: ['staged', 'failed', 'skipped'],
  staged: ['draining', 'failed'],
  draining: ['activating', 'failed'],
  activating: ['trial', 'rolling-back', 'rolled-back', 'failed'],
  trial: ['committed', 'rolling-back', 'rolled-back'],
  committed: ['rolled-back'], // a probation rollback
  'rolling-back': ['rolled-back', 'failed', 'committed'], // committed: the response to its commit was lost
  'rolled-back': [],
  failed: [],
  skipped: [],
};

export const stateTransitions: Record<RolloutState, readonly RolloutState[]> = {
  running: ['stopping', 'reverting', 'done', 'aborted'],
  stopping: ['reverting', 'aborted'],
  reverting: ['reverted', 'aborted'],
  done: [],
  refused: [],
  aborted: [],
  reverted: [],
};

/** Phases in which a node may be out of service for this rollout, or run an uncommitted release. */
export const inFlightPhases: readonly TaskPhase[] = ['draining', 'activating', 'trial', 'rolling-back'];

export const endedStates: readonly RolloutState[] = ['done', 'refused', 'aborted', 'reverted'];

/** The steps of every rollout. A strategy executes them, and may have further kinds and a richer failure `F`. */
export type Step<F extends Failure = Failure> =
  /**
   * `nodes` has one entry, because nodes are staged concurrently. `attempt` is 1 for the first
   * source. With `patient`, the leader keeps retrying a node that does not respond.
   */
  | {
      kind: 'stage';
      nodes: { nodeId: string; address: string }[];
      release: string;
      from: string;
      attempt: number;
      patient: boolean;
    }
  | { kind: 'canaryPassed' }
  | { kind: 'drain'; nodeId: string; address: string }
  | { kind: 'activate'; nodeId: string; address: string; release: string }
  | { kind: 'trial'; nodeId: string; incarnation: string }
  /** With `done`, the node already runs the wanted release and has no trial, so only the record is written. */
  | { kind: 'commit'; nodeId: string; address: string; done?: true }
  | { kind: 'rollback'; nodeId: string; address: string; failure: F }
  | { kind: 'rolledBack'; nodeId: string; failure: F }
  | { kind: 'failed'; nodeId: string; failure: F }
  /** `failure` is given here and in 'finish' if no task has stopped the rollout. */
  | { kind: 'revert'; failure?: F }
  | { kind: 'finish'; outcome: Outcome; operatorMust: string | null; failure?: F }
  | Wait;

/** `key` names the timer of the wait. */
export type Wait = { kind: 'await'; key: string; waiting: Waiting };

/** A step of any strategy. */
export type AnyStep = { kind: string };

/** Narrows a step of any strategy. A strategy's own kinds have other names. */
export const isStep = <K extends Step['kind']>(step: AnyStep, kind: K): step is Extract<Step, { kind: K }> =>
  step.kind === kind;

export interface Waiting {
  nodeId: string | null;
  /** The kind of wait. Records of 0.1.0 and 0.4.0 lack it, so read it with `waitCode`. */
  code?: string;
  /** The nodes, releases and names in its text, in an order that `code` fixes. Records before 0.6.0 lack them. */
  values?: string[];
  /** A fixed text, such as "n2 to be healthy on 1f3c…". Show `describeWait` instead. */
  what: string;
  /** The current state, as text for people. */
  seen: string;
  waitedMs: number;
  atMostMs: number;
  /** In the record of a wait with a limit: when it had lasted `waitedMs`, ISO 8601. */
  notedAt?: string;
}

/** The result of an executor. `retry` decides nothing: the error may be transient, so the leader observes again. */
export type StepOutcome =
  | { kind: 'ok'; ms: number }
  | { kind: 'retry'; ms: number; seen: string }
  | { kind: 'refused'; ms: number; failure: Failure }
  | { kind: 'staged'; ms: number; results: StageResult[] };

export interface StageResult {
  nodeId: string;
  ms: number;
  bytesTransferred: number;
  failure: Failure | null;
}

/** The kinds of failure. The kind decides whether the release is quarantined (P10). */
export const failureKinds = [
  'fetch',
  'verify',
  'self-test',
  'rehearsal',
  'activate',
  'start',
  'health',
  'join',
  'stability',
  'quorum',
  'operator',
  'internal', // an internal error; the release is not to blame
  'unknown',
] as const;
export type FailureKind = (typeof failureKinds)[number] | 'job';

/** The kinds of failure that are blamed on the release, rather than on the network, the disk or the operator. */
export const releaseFailureKinds: readonly FailureKind[] = ['self-test', 'start', 'health', 'join', 'stability'];

export interface Failure {
  nodeId: string;
  kind: FailureKind;
  /** Phase in which it happened. */
  phase: TaskPhase;
  seen: string;
  wanted: string;
  next: string;
  /** Available details, such as the last lines of output, exit codes and deadlines. */
  evidence: string[];
}

/** One numbered entry in the timeline of a rollout. */
export interface RolloutEvent {
  number: number;
  updateId: string;
  at: string;
  by: string;
  epoch: number;
  kind: 'started' | 'step' | 'phase' | 'waiting' | 'failure' | 'leader' | 'ended';
  nodeId: string | null;
  /** One line for people. */
  text: string;
  step?: AnyStep;
  phase?: TaskPhase;
  waiting?: Waiting;
  failure?: Failure;
  outcome?: Outcome;
  /** On the last event: the action required from an operator. */
  operatorMust?: string;
}

/** An event before the journal adds its number, time and leader. */
export type EventDraft = Pick<RolloutEvent, 'kind' | 'nodeId' | 'text'> & Partial<RolloutEvent>;

export function nodeOf(step: AnyStep): string | null {
  if ('nodeId' in step && typeof step.nodeId === 'string') return step.nodeId;
  if (isStep(step, 'stage') && step.nodes.length === 1) return step.nodes[0]?.nodeId ?? null;
  return isStep(step, 'await') ? step.waiting.nodeId : null;
}

/** Returns one line with the node, the kind of failure, what was seen and what was wanted (P8). */
export function describeFailure(failure: Failure): string {
  return `${failure.nodeId}: ${failure.kind} failed: ${failure.seen}; wanted: ${failure.wanted}`;
}

/** Returns what people call the release whose hash begins with `hash`. */
export type NameRelease = (hash: string) => string;
export const shortHash: NameRelease = (hash) => hash.slice(0, 12);

/** Describes a step for events and logs. */
export function describeStep(step: Step, nameRelease = shortHash): string {
  switch (step.kind) {
    case 'stage':
      return `stage ${nameRelease(step.release)} on ${step.nodes.map((node) => node.nodeId).join(', ')} from ${step.from}`;
    case 'canaryPassed':
      return 'the canary period has passed; continuing';
    case 'drain':
      return `drain ${step.nodeId}`;
    case 'activate':
      return `activate ${nameRelease(step.release)} on ${step.nodeId}`;
    case 'trial':
      return `${step.nodeId} is on trial`;
    case 'commit':
      return step.done === true ? `${step.nodeId} has no trial to commit` : `commit ${step.nodeId}`;
    case 'rollback':
      return `roll back ${step.nodeId}: ${step.failure.seen}`;
    case 'rolledBack':
      return `${step.nodeId} rolled back: ${step.failure.seen}`;
    case 'failed':
      return `${step.nodeId} failed: ${step.failure.seen}`;
    case 'revert':
      return 'revert the nodes already updated';
    case 'finish':
      return `finish: ${step.outcome}`;
    case 'await':
      return step.waiting.what; // Waits are never logged as steps. People see `describeWait`.
  }
}
