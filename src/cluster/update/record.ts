/** The record and the steps of an update. Programs get this form for deployments too (deploy/5-record/stored-form.ts). */
import type {
  Deployment,
  FailureNotes,
  InstanceNotes,
  JobProgress,
  JobStep,
  RotationOrders,
} from '../../ports/deployment.ts';
import type { NodeRole } from '../../ports/membership.ts';
import type { Reboot, RebootNotes } from '../../ports/reboots.ts';
import {
  describeStep,
  type Failure,
  type Rollout,
  type RolloutEvent,
  type Step,
  type Task,
} from '../../rollout/record.ts';
import type { UpdateOptions } from './options.ts';

export interface UpdateRecord extends Rollout {
  options: UpdateOptions;
  tasks: NodeTask[];
  failure: (Failure & FailureNotes) | null;
  /** Whether nodes were excluded on purpose. Such an update does not change the cluster's release. */
  partial: boolean;
  /** The voter that is, or may be, out of service for this update. No other voter stops meanwhile (P1). */
  reservation: string | null;
  /** How many changes of the Raft leader were observed. `raftLeader` is the latest one. */
  raftLeaderChanges: number;
  raftLeader: string | null;
  /** Whether the rollback was rehearsed on every node. */
  rehearsed: boolean;
  /** The longest gap between store writes, if a probe runs. It is reported with the record but never stored in it. */
  writeGap?: WriteGap;
  /** Only in the stored form of a deployment. */
  deployment?: Deployment;
  /** Only with the kind 'reboot'. */
  reboot?: Reboot;
}

export interface NodeTask extends Task, InstanceNotes {
  role: NodeRole;
  reboot?: RebootNotes;
  failure: UpdateRecord['failure'];
}

/** The longest gap between store writes that any voter's probe measured during the update. */
export interface WriteGap {
  ms: number;
  /** The voter that measured it. */
  nodeId: string;
  /** The number of voters that ran a probe. */
  probes: number;
}

/** The next thing to do. `../execute.ts` has one executor for each kind, and the compiler checks that. */
export type UpdateStep =
  | Step
  | { kind: 'rehearse'; nodes: { nodeId: string; address: string }[]; release: string }
  | { kind: 'moveRaftLeader'; from: string; to: string }
  | { kind: 'handOver'; to: string }
  // Only a reboot has these.
  | { kind: 'undrain'; nodeId: string; address: string }
  | { kind: 'moveServiceLeader'; nodeId: string; address: string; service: string; successor: string };

/** A step as the events of an update or a deployment show it. */
export type RecordedStep = (UpdateStep & RotationOrders) | JobStep;

export type StepKind = RecordedStep['kind'];

export interface UpdateEvent extends RolloutEvent {
  step?: RecordedStep;
  job?: JobProgress;
}

export function describeUpdateStep(step: UpdateStep): string {
  switch (step.kind) {
    case 'rehearse':
      return `rehearse the rollback on ${step.nodes.map((node) => node.nodeId).join(', ')}`;
    case 'moveRaftLeader':
      return `move the Raft leader from ${step.from} to ${step.to}`;
    case 'handOver':
      return `hand the leadership over to ${step.to}`;
    case 'undrain':
      return `return ${step.nodeId} to service for now`;
    case 'moveServiceLeader':
      return `move the leader of ${step.service} from ${step.nodeId} to ${step.successor}`;
    default:
      return describeStep(step);
  }
}
