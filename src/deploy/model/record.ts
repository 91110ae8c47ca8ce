/** The record, the steps and the observation of a deployment. */

import type { OldProcess } from '../../ports/conditions.ts';
import type {
  BesideStep,
  Deployment,
  FailureNotes,
  FloorStep,
  HandOverStep,
  InstanceNotes,
  JobStep,
  OverlapStep,
  RotationOrders,
  SnapshotStep,
} from '../../ports/deployment.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { InstanceState } from '../../ports/services.ts';
import type { HostPages, PageChecks } from '../../ports/smoke.ts';
import type { TaskStatus } from '../../ports/snapshots.ts';
import type { Comparison } from '../../ports/traffic.ts';
import type { HostObservation, RolloutObservation } from '../../rollout/observation.ts';
import type { Failure, Rollout, Step, Task } from '../../rollout/record.ts';
import type { Strategy } from '../../rollout/strategy.ts';
import type { InstanceReport, JobStatus } from '../../services/messages.ts';
import type { Member } from '../quorum/members.ts';
import type { HostTimer } from './timers.ts';

export interface DeploymentRecord extends Rollout {
  tasks: HostTask[];
  failure: HostFailure | null;
  deployment: Deployment;
  /** Absent once the deployment has ended. */
  pagesRound?: PagesRound | undefined;
}

/** The latest request for `Deployment.pages`. It applies only while the record has this epoch and this state. */
export interface PagesRound extends Pick<Rollout, 'epoch' | 'state'> {
  hosts: string[];
  /** The step that follows it. Absent before the `releaseCommand`. */
  ending?: Extract<Step<HostFailure>, { kind: 'finish' }>;
}

export interface HostTask extends Task, InstanceNotes {
  failure: HostFailure | null;
}

export type HostFailure = Failure & FailureNotes;

/** An `overlap` step with `failure` records that the deployment stops, before the processes beside do. */
export type DeploymentStep =
  | (Step<HostFailure> & RotationOrders)
  | HandOverStep
  | JobStep
  | SnapshotStep
  | FloorStep
  | { kind: 'clean' }
  | { kind: 'pages'; pages: PageChecks; round: PagesRound }
  | (OverlapStep & { failure?: HostFailure })
  | BesideStep;

export type DeploymentStrategy = Strategy<DeploymentRecord, ServiceObservation, DeploymentStep>;

/** Everything that may influence a decision. observe.ts gathers it. */
export interface ServiceObservation extends RolloutObservation {
  nodes: InstanceObservation[];
  /** The status of the unfinished job. Absent if there is none, or if its host did not respond. */
  job?: JobStatus;
  /** The snapshots that have begun, by "LIST NODE", for the hosts that responded. */
  snapshots?: Map<string, TaskStatus<'save' | 'save-local'>>;
  /** The results so far of the hosts in `pagesRound` that responded. */
  pages?: (HostPages & { done: boolean })[];
  /** After a rollback for errors: the requests of the hosts that kept the previous release, then and before. */
  bystanders?: Comparison;
  /** With `quorum`: all members by their fresh answers. Present only when the planner has asked for them. */
  members?: Member[];
  /** The leader's clock when it began to ask for the reports, and when it had the answers of `members`. */
  askedAtMs?: number;
  answeredAtMs?: number;
  /** With `assets`: the hosts that are still getting the files of the release to which the others switch. */
  lackAssets?: string[];
}

export interface InstanceObservation extends HostObservation {
  /** Absent if the host did not respond or was not polled. It may come from report-cache.ts, and `asked` is then false. */
  instance?: InstanceReport;
  /** The release that the report shows as installed, even if it has not started. */
  installed?: ReleaseRef;
  /** The state from that report, or else from the heartbeat. Absent if the node is offline. */
  instanceState?: InstanceState;
  /** The state of `web` alone, if it differs. */
  webState?: InstanceState;
  /** By its heartbeat, the release has no process for this host. */
  runsNothing?: true;
  /** The release of the process beside `web`, from the same source, if that process is healthy. */
  healthyBeside?: string;
  oldProcess?: OldProcess;
  /** Its heartbeat or its proxy shows trouble that health checks miss. */
  failsVisitors?: true;
  /** It is an installed host, and not a node of `dev up`. */
  hasPackage?: true;
}

/** What the planner knows about one host that has reported. */
export interface Host {
  observation: ServiceObservation;
  record: DeploymentRecord;
  task: HostTask;
  report: InstanceReport;
  /** Returns one of this host's timers, in ms. */
  timer(name: HostTimer): number;
}

/** Only `web` serves, so a host whose worker crashes still does, and a host without `web` never does. */
export const observedWeb = (node: InstanceObservation | undefined): InstanceState | undefined =>
  node?.webState ?? node?.instanceState;

/** Whether the host responds. For one that was not polled, its heartbeat decides. */
export function hostResponds(node: InstanceObservation | undefined): boolean {
  return node?.asked === false ? node.status !== 'offline' : node?.instance !== undefined;
}

/** Whether an instance exists but does not serve. Changing it interrupts nothing. */
export function isDown(state: InstanceState | 'offline' | undefined): boolean {
  return state === 'unhealthy' || state === 'stopped' || state === 'starting';
}
