/**
 * The record of an update and its parts: tasks, phases, steps, failures and events. It is plain JSON and holds the
 * complete state, so the next leader can continue from it (P5).
 * change.ts enforces the legal transitions, and `scripts/draw-states.js` draws docs/internals/states.svg from the same tables.
 */
import type { NodeRole } from '../../ports/membership.ts';
import type { ReleaseRef, VersionInfo } from '../../ports/release-info.ts';
import type { InstanceState, JobKind, Placement, ServiceSpec } from '../../ports/services.ts';
import type { JobStatus } from '../../services/messages.ts';
import type { UpdateOptions } from './options.ts';

export interface UpdateRecord {
  v: 1;
  service: string;
  id: string;
  state: UpdateState;
  target: VersionInfo;
  /** The leader starts a 'straggler' update automatically for a node that missed an update. */
  kind: 'update' | 'straggler';
  /** Whether nodes were excluded on purpose. Such an update does not change the cluster's release. */
  partial: boolean;
  /** The protocol that all nodes and the target supported at the start (features.ts). Absent (0.1.0) means 1. */
  protocol?: number;
  /** Hash of the plan that the record was made from. */
  planHash: string;
  options: UpdateOptions;
  startedBy: string;
  startedAt: string;
  endedAt: string;
  /** The leader that drives the update, and its epoch. */
  leader: string;
  epoch: number;
  /** The tasks in update order. A revert appends its own. */
  tasks: NodeTask[];
  /** The voter that is, or may be, out of service for this update (P1). */
  reservation: string | null;
  /** The current step. It is written before it runs. */
  intent: Step | null;
  /** What the update is waiting for. */
  waiting: Waiting | null;
  /** How many times the leadership of the cluster was handed over or taken over. */
  leaderMoves: number;
  /** How many changes of the Raft leader were observed. `raftLeader` is the latest one. */
  raftLeaderChanges: number;
  raftLeader: string | null;
  failure: Failure | null;
  outcome: Outcome | null;
  /** An operator's request, which takes effect at the next safe point. */
  requested: 'pause' | 'abort' | 'revert' | null;
  /** The action required from an operator when the update cannot recover automatically. */
  operatorMust: string | null;
  /** Number of the last event written. */
  lastEvent: number;
  /** Whether the rollback was rehearsed on every node. */
  rehearsed: boolean;
  /** Whether an operator or the end of the canary period allowed the update to continue after the first node. */
  canaryPassed: boolean;
  /** The longest gap between store writes, if a probe runs. It is reported with the record but never stored in it. */
  writeGap?: WriteGap;
  /** Whether a revert has begun. It runs once, and a failed revert is not reverted. */
  revertBegun: boolean;
  /** Present in the record of a service's deployment, and absent in that of an update. */
  deployment?: Deployment;
}

export interface Deployment {
  action: 'deploy' | 'rollback' | 'restart' | 'stop' | 'start' | 'remove' | 'secrets';
  /** No release of the service had been committed before. */
  isFirst: boolean;
  hosts: Placement;
  soakMs: number;
  /** The target was quarantined by this deployment. */
  blocked?: true;
  /** The target was the service's release already. A failure never blocks it. */
  isCurrent?: true;
  /** The target stands for the code that each host had at its adoption. A failure never blocks it either. */
  isOriginal?: true;
  /** The settings of the target, and the longest times of the releases that it replaces. */
  settings?: ReleaseSettings;
  timingBefore?: ReleaseTiming;
  /** Nodes that had the target on disk at the start. */
  sources?: string[];
  /** The contents that the other hosts lacked, added up. */
  sendBytes?: number;
  /** Nodes that were offline at the start. */
  later?: string[];
  /** Nodes whose tasks a revert dropped before they began. */
  untouched?: string[];
  /** A job's host is recorded before it starts, and no other host ever starts it. */
  jobs?: Partial<Record<JobKind, JobRecord>>;
  /** The version whose `releaseCommand` has run. Returning to an older release does not undo it. */
  migratedBy?: string;
  /** The jobs that this deployment has to run. */
  jobsDue?: JobKind[];
  /** The offline hosts of the service, if an `afterCommand` is due. */
  behind?: string[];
  /** Present behind a load balancer. */
  rotation?: RotationTiming;
  /** Behind a load balancer: a few hosts without a task that may serve. They were offline, or healthy in a catch-up. */
  serving?: string[];
  /** The revision that the hosts get, and the one that a revert restores. Absent if the service never had secrets. */
  secrets?: { revision: string; before: string };
  /** The series of passed checks that a few healthy hosts had at the start, by nodeId (`InstanceReport`). */
  passingSince?: [string, number][];
  /** Those of them whose series still lasted when the deployment failed. */
  served?: string[];
  /** For 'remove': the `data` directories stay on the hosts. */
  keepData?: true;
  /** The local rollbacks that hosts reported at the start. */
  localRollbacks?: { nodeId: string; id: string }[];
}

export type RotationTiming = Required<Pick<ServiceSpec, 'drainMs' | 'settleMs'>>;

export interface JobRecord extends JobStatus {
  nodeId: string;
  /** The size of the output in the deployment's events, in characters. */
  shown?: number;
}

export type ReleaseTiming = Pick<ServiceSpec, 'readyMs' | 'soakMs' | 'stopMs'>;

/** The part of a manifest that the leader needs. It has no command and no values of variables. */
export type ReleaseSettings = ReleaseTiming &
  Pick<ServiceSpec, 'port' | 'atOnce' | 'requires' | 'atOncePercent' | 'drainMs' | 'settleMs' | 'unit'> & {
    sizeBytes: number;
    jobs?: JobKind[];
    /** Of its service.json. Absent for format 1. */
    format?: 2;
    /** It has neither `port` nor `health`. */
    checksProcessOnly?: true;
    socket?: true;
  };

/** Whether an instance exists but does not serve. Changing it interrupts nothing. */
export function isDown(state: InstanceState | 'offline' | undefined): boolean {
  return state === 'unhealthy' || state === 'stopped' || state === 'starting';
}

/** The longest gap between store writes that any voter's probe measured during the update. */
export interface WriteGap {
  ms: number;
  /** The voter that measured it. */
  nodeId: string;
  /** The number of voters that ran a probe. */
  probes: number;
}

export interface NodeTask {
  nodeId: string;
  address: string;
  role: NodeRole;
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
  /** In a deployment: the state of the instance before this task changed it. */
  stateBefore?: InstanceState;
  /** In a deployment with secrets: the revision that the host had committed. */
  secretsBefore?: string;
  /** In a deployment: the release listens only on loopback, unlike the one before it. */
  loopbackOnly?: true;
}

/** Returns the node's latest task. A revert task follows the forward task. */
export function currentTask(record: UpdateRecord, nodeId: string): NodeTask {
  const task = record.tasks.findLast((one) => one.nodeId === nodeId);
  if (task === undefined) throw new Error(`update ${record.id} has no task for ${nodeId}`);
  return task;
}

export function isEnded(record: UpdateRecord): boolean {
  return endedStates.includes(record.state);
}

/** The phase of a node in an update. `taskTransitions` has the legal transitions. */
export type TaskPhase =
  | 'pending' // nothing done yet
  | 'staged' // the verified tree is on its disk
  | 'draining' // it accepts no new tasks; the reservation is held
  | 'activating' // the switch was requested
  | 'trial' // the new incarnation runs the new release
  | 'committed'
  | 'rolling-back'
  | 'rolled-back'
  | 'failed' // failed before the switch, or did not complete its rollback
  | 'skipped'; // already runs the target

export type UpdateState =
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

export const updateTransitions: Record<UpdateState, readonly UpdateState[]> = {
  running: ['stopping', 'reverting', 'done', 'aborted'],
  stopping: ['reverting', 'aborted'],
  reverting: ['reverted', 'aborted'],
  done: [],
  refused: [],
  aborted: [],
  reverted: [],
};

/** Phases in which a node may be out of service for this update, or run an uncommitted release. */
export const inFlightPhases: readonly TaskPhase[] = ['draining', 'activating', 'trial', 'rolling-back'];

export const endedStates: readonly UpdateState[] = ['done', 'refused', 'aborted', 'reverted'];

/** The next thing to do. `execute.ts` has one executor for each kind, and the compiler checks that. */
export type Step =
  /**
   * `nodes` has one entry, because nodes are staged concurrently; 0.1.0 listed several. `attempt` is 1 for the first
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
  | { kind: 'rehearse'; nodes: { nodeId: string; address: string }[]; release: string }
  | { kind: 'canaryPassed' }
  | { kind: 'moveRaftLeader'; from: string; to: string }
  /** With `drainMs`, the instance of a service leaves the rotation. */
  | { kind: 'drain'; nodeId: string; address: string; drainMs?: number }
  /** With `lastResort`, the instance stays in rotation while it restarts. */
  | { kind: 'activate'; nodeId: string; address: string; release: string; lastResort?: true }
  | { kind: 'trial'; nodeId: string; incarnation: string }
  /** With `done`, the node already runs the wanted release and has no trial, so only the record is written. */
  | { kind: 'commit'; nodeId: string; address: string; done?: true }
  /** With `drainMs`, the instance only leaves the rotation, and a later step rolls it back. */
  | { kind: 'rollback'; nodeId: string; address: string; failure: Failure; drainMs?: number }
  | { kind: 'rolledBack'; nodeId: string; failure: Failure }
  | { kind: 'failed'; nodeId: string; failure: Failure }
  | { kind: 'handOver'; to: string }
  /** A deployment gives a `failure` here and in 'finish' if no task has stopped it. */
  | { kind: 'revert'; failure?: Failure }
  | { kind: 'finish'; outcome: Outcome; operatorMust: string | null; failure?: Failure }
  | JobStep
  | { kind: 'await'; key: string; waiting: Waiting };

/** Starts or stops a job of a deployment, or records what its host reports. */
export type JobStep = { kind: 'job'; nodeId: string; job: JobKind } & (
  | { does: 'start' | 'stop' }
  | { does: 'record'; status: JobStatus }
);

export type StepKind = Step['kind'];

export interface Waiting {
  nodeId: string | null;
  /** The kind of wait. 0.1.0 and 0.4.0 do not write it, so read it with `waitCode`. */
  code?: string;
  /** A fixed text that released builds compare, such as "n2 to be healthy on 1f3c…". Show `describeWait` instead. */
  what: string;
  /** The current state, as text for people. */
  seen: string;
  waitedMs: number;
  atMostMs: number;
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
/** Only deployments have jobs. */
export type FailureKind = (typeof failureKinds)[number] | 'job';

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
  /** In a deployment: the host named a cause that does not count against the release. */
  excused?: true;
  /** In a deployment: the host went offline before it was changed, and follows when it returns. */
  postponed?: true;
}

/** One numbered entry in the timeline of an update. */
export interface UpdateEvent {
  number: number;
  updateId: string;
  at: string;
  by: string;
  epoch: number;
  kind: 'started' | 'step' | 'phase' | 'waiting' | 'failure' | 'leader' | 'ended';
  nodeId: string | null;
  /** One line for people. */
  text: string;
  step?: Step;
  phase?: TaskPhase;
  waiting?: Waiting;
  failure?: Failure;
  outcome?: Outcome;
  /** On the last event: the action required from an operator. */
  operatorMust?: string;
  /** The progress of a job, with its new lines of output and the number of lines that were left out before them. */
  job?: Omit<JobStatus, 'lineCount'> & { kind: JobKind; omitted: number };
}

/** An event before the journal adds its number, time and leader. */
export type EventDraft = Pick<UpdateEvent, 'kind' | 'nodeId' | 'text'> & Partial<UpdateEvent>;

export function nodeOf(step: Step): string | null {
  if ('nodeId' in step) return step.nodeId;
  if (step.kind === 'stage' && step.nodes.length === 1) return step.nodes[0]?.nodeId ?? null;
  if (step.kind === 'await') return step.waiting.nodeId;
  return null;
}

/** Returns one line with the node, the kind of failure, what was seen and what was wanted (P8). */
export function describeFailure(failure: Failure): string {
  return `${failure.nodeId}: ${failure.kind} failed: ${failure.seen}; wanted: ${failure.wanted}`;
}

/** Describes a step for events and logs. */
export function describeStep(step: Step): string {
  switch (step.kind) {
    case 'stage':
      return `stage ${step.release.slice(0, 12)} on ${step.nodes.map((node) => node.nodeId).join(', ')} from ${step.from}`;
    case 'rehearse':
      return `rehearse the rollback on ${step.nodes.map((node) => node.nodeId).join(', ')}`;
    case 'canaryPassed':
      return 'the canary period has passed; continuing';
    case 'moveRaftLeader':
      return `move the Raft leader from ${step.from} to ${step.to}`;
    case 'drain':
      return `drain ${step.nodeId}`;
    case 'activate':
      return `activate ${step.release.slice(0, 12)} on ${step.nodeId}`;
    case 'trial':
      return `${step.nodeId} is on trial`;
    case 'commit':
      return step.done === true ? `${step.nodeId} already rolled back automatically` : `commit ${step.nodeId}`;
    case 'rollback':
      return `roll back ${step.nodeId}: ${step.failure.seen}`;
    case 'rolledBack':
      return `${step.nodeId} rolled back: ${step.failure.seen}`;
    case 'failed':
      return `${step.nodeId} failed: ${step.failure.seen}`;
    case 'handOver':
      return `hand the leadership over to ${step.to}`;
    case 'revert':
      return 'revert the nodes already updated';
    case 'finish':
      return `finish: ${step.outcome}`;
    case 'job':
      return `${step.does} ${step.job} on ${step.nodeId}`;
    case 'await':
      return step.waiting.what; // Waits are never logged as steps. People see `describeWait`.
  }
}
