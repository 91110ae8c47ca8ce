import type { TargetNode } from '../../project/pack.ts';
import type { RolloutSummary } from '../../rollout/journal/history.ts';
import type {
  CertificateCheck,
  CertificateVerdict,
  MemberAnswer,
  MemberRequest,
  SessionAnswer,
  SessionOwner,
  SessionRequest,
} from '../members/client-requests.ts';
import type { ClusterNotification } from '../notifications/notification.ts';
import type { NotificationRequest, NotificationResponse } from '../notifications/request.ts';
import type { RebootRequest, RebootResult } from '../reboot/api.ts';
import type { RequestedOptions } from '../update/options.ts';
import type { UpdateEvent, UpdateRecord } from '../update/record.ts';
import type { UpdatePlan } from '../update/request.ts';
import type { Endpoints } from './endpoints.ts';
import type { ClusterStatus } from './status.ts';

export interface StartRequest {
  /** A buildHash among the leader's releases. Default: the release that the leader's `dist` points to. */
  buildHash?: string;
  /** Start only if the plan still has this hash. */
  planHash?: string;
  options?: RequestedOptions;
  /** The caller, for the record. */
  by: string;
}

export type ControlAction = 'pause' | 'resume' | 'abort' | 'revert';

/** One update in a list. */
export interface UpdateSummary extends RolloutSummary {
  /** The longest time without a write to the store. Absent if no node probes it. */
  writeGapMs?: number;
}

export interface ReleaseRow {
  buildHash: string;
  version: string;
  gitCommit: string;
  builtAt: string;
  /** nodeIds that have it on disk, and that run it. */
  onNodes: string[];
  runningOn: string[];
  committed: boolean;
  quarantine: { why: string; at: string; by: string; evidence: unknown } | null;
}

/**
 * The cluster's API for the CLI and MCP. src/cluster/control/control.ts implements it on a node, and
 * src/api/control-client.ts on the client. All methods throw ClusterError.
 */
export interface Control {
  status(): Promise<ClusterStatus>;
  /** The part of the status that the store has. */
  endpoints(): Promise<Endpoints>;
  /** The nodes that a service's release is packed for. */
  targets(): Promise<TargetNode[]>;
  plan(request: StartRequest): Promise<UpdatePlan>;
  /** Throws 'refused' with preflight's refusals in the message, or 'update-running'. */
  start(request: StartRequest): Promise<UpdateRecord>;
  /**
   * Streams the events after number `after`, up to the event of kind 'ended'. An empty id means the running or last
   * update. Throws 'unavailable' if the node goes offline: continue on another node with the last number seen.
   */
  watch(updateId: string, after: number, signal: AbortSignal): AsyncIterable<UpdateEvent>;
  listUpdates(limit: number): Promise<UpdateSummary[]>;
  getUpdate(updateId: string): Promise<UpdateRecord>;
  controlUpdate(updateId: string, action: ControlAction, by: string, why: string): Promise<UpdateRecord>;
  listReleases(): Promise<ReleaseRow[]>;
  setQuarantine(buildHash: string, quarantined: boolean, by: string, why: string): Promise<void>;
  approveNode(nodeId: string): Promise<void>;
  /** `by` is the caller, for the record. */
  changeMembers(request: MemberRequest, by: string): Promise<MemberAnswer>;
  /** Plans, starts or schedules a rolling reboot. A start throws like `start`. `by` is the caller, for the record. */
  manageReboots(request: RebootRequest, by: string): Promise<RebootResult>;
  /** Recent notifications, newest first. */
  listNotices(limit: number): Promise<ClusterNotification[]>;
  /** Lists or changes the receivers of notifications. `by` is the caller, for the record. */
  changeNotices(request: NotificationRequest, by: string): Promise<NotificationResponse>;
  /**
   * Opens a session in which a voter's page acts for `opener`. Over gRPC the client certificate identifies the opener.
   */
  openSession(request: SessionRequest, opener: SessionOwner): Promise<SessionAnswer>;
  /** Whether the cluster would accept this certificate. */
  checkCertificate(request: CertificateCheck): Promise<CertificateVerdict>;
}
