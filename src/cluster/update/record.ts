/** The record of an update: its complete state as plain JSON, from which the next leader can continue (P5). */

import type { NodeRole } from '../../ports/membership.ts';
import type { ReleaseRef, VersionInfo } from '../../ports/releases.ts';
import type { Failure } from './failure.ts';
import type { UpdateOptions } from './options.ts';
import { endedStates, type Outcome, type TaskPhase, type UpdateState } from './states.ts';
import type { Step, Waiting } from './step.ts';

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
  /** Times that the leadership of the cluster was handed over or taken over. */
  leaderMoves: number;
  /** Times that another Raft leader was seen, and the last one seen. */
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
