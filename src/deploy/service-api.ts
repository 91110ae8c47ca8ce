/**
 * The cluster's API for services. A deployment has the record and the events of an update, so `Control` watches, shows,
 * pauses and aborts it by its id.
 */

import { z } from 'zod';
import { isBuildHash, isHashPrefix } from '../base/build-hash.ts';
import type { Refusal } from '../base/refusal.ts';
import type { UpdateSummary } from '../cluster/control/control-api.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import type { BuildAdmission } from '../ports/builds.ts';
import type { InstanceFindings } from '../ports/conditions.ts';
import type { Deployment, FirstAttempt, HostSnapshot, RotationTiming } from '../ports/deployment.ts';
import type { KnownImage } from '../ports/images.ts';
import type { Gate } from '../ports/proxy.ts';
import type { MemberStatus, MemberView, OneWay, QuorumView } from '../ports/quorum.ts';
import type { PlannedAbsence } from '../ports/reboots.ts';
import type { ReleaseRef } from '../ports/release-info.ts';
import type {
  Adoption,
  InstanceState,
  JobKind,
  Labels,
  Placement,
  ProcessSummary,
  ScheduleSpec,
  SealedSecret,
} from '../ports/services.ts';
import type { TopRequest, TopView } from '../ports/top.ts';
import type { TrafficView } from '../ports/traffic.ts';
import {
  partNameSchema,
  progressSchema,
  secretNameSchema,
  serviceNameSchema,
  sitePaths,
} from '../services/messages.ts';
import { isSealedSecret, maxSecrets } from '../services/secrets/format.ts';
import type { AdmitRequest, FinishedBuild, LocalAdmitRequest } from './builds/api.ts';
import type { CertificateView, DomainsChange, DomainsView } from './domains/certificates/api.ts';
import type { MaintenanceRequest, MaintenanceResult } from './domains/maintenance-api.ts';
import type { HostFailure } from './model/record.ts';
import type { PasswordRequest, PasswordState } from './passwords/api.ts';
import {
  type PlannedRehearsal,
  type RehearsalProgress,
  type RehearsalRef,
  rehearsalTicketSchema,
} from './rehearsal/api.ts';
import type { ScheduleRequest } from './schedules/api.ts';
import type { CallSnapshots, RestoreView, SnapshotsView } from './snapshots/api.ts';
import type { MoveView } from './snapshots/move/api.ts';

const count = z.int().nonnegative();

/** The options with which a user overrides a refusal. A check that precedes the plan assumes them all. */
export const acceptingOptions = {
  acceptDowntime: true,
  acceptEmptyData: true,
  acceptHidden: true,
  membersChanged: true,
  skipRehearsal: true,
  skipSnapshot: true,
} as const;

/** An unknown option is refused, because the caller relies on its effect. */
const optionsSchema = z.strictObject({
  /** Default 'revert'. */
  onFailure: z.enum(['abort', 'revert']).exactOptional(),
  /** As for an update. Default: no canary. */
  canary: z.boolean().exactOptional(),
  canaryMs: count.exactOptional(),
  /** The percentage of clients that the canary gets on every host. It implies a canary, but not that of one host. */
  canaryShare: z.int().min(1).max(99).exactOptional(),
  /** Failed requests do not count against the release, and `watch` does not apply. Default false. */
  ignoreErrors: z.boolean().exactOptional(),
  /** Members of a service with `quorum` stop even if that loses the quorum. Default false. */
  acceptDowntime: z.boolean().exactOptional(),
  /** An operator has changed the members by the service's own procedure, so `hosts` may differ. Default false. */
  membersChanged: z.boolean().exactOptional(),
  /** For 'deploy': the release's names move here from other services, once it has committed. Default false. */
  takeDomain: z.boolean().exactOptional(),
  /** Deploys a blocked release once more. Default false. */
  again: z.boolean().exactOptional(),
  /** Resolves a `releaseCommand` whose result is unknown. Without `release`, the stopped deployment is repeated. */
  answer: z.enum(['done', 'again']).exactOptional(),
  /** No snapshot precedes a job or a removal. Default false. */
  skipSnapshot: z.boolean().exactOptional(),
  /** `rehearse` does not apply. Default false. */
  skipRehearsal: z.boolean().exactOptional(),
  /** The running release may fail in the rehearsal. Default false. */
  acceptBreaking: z.boolean().exactOptional(),
  /** For 'remove': the `data` directories stay on the hosts. Default false. */
  keepData: z.boolean().exactOptional(),
  /** For 'restart': only this process restarts. */
  process: partNameSchema.exactOptional(),
  /** For 'secrets' after a recovery: the stored secrets may replace newer ones on the hosts. Default false. */
  acceptOld: z.boolean().exactOptional(),
  /** For 'start': hosts forget the data that they miss, and create it empty. For 'deploy': data may stay behind. Default false. */
  acceptEmptyData: z.boolean().exactOptional(),
  /** For 'deploy': a secret may hide a changed value of `env`, until the user removes it. Default false. */
  acceptHidden: z.boolean().exactOptional(),
});
export type DeployOptions = z.infer<typeof optionsSchema>;

const secretsChangeSchema = z.object({
  set: z.array(z.custom<SealedSecret>(isSealedSecret, 'an encrypted secret')).max(maxSecrets),
  remove: z.array(secretNameSchema).max(maxSecrets),
});
export type SecretsChange = z.infer<typeof secretsChangeSchema>;

export const secretsViewSchema = z.object({
  secrets: z.array(z.object({ name: z.string(), setAt: z.string(), setBy: z.string() })),
});
export type SecretsView = z.infer<typeof secretsViewSchema>;

export const maxShownNotes = 200;
const noteDigestsSchema = z.array(z.string().regex(/^[0-9a-f]{16}$/)).max(maxShownNotes);
export const shownNotesSchema = z.object({ service: serviceNameSchema, digests: noteDigestsSchema });
export type ShownNotes = z.infer<typeof shownNotesSchema>;

/** A host that a client encrypts a new secret for. */
export const recipientSchema = z.object({ nodeId: z.string(), publicKey: z.string() });
export type Recipient = z.infer<typeof recipientSchema>;

export const deployRequestSchema = z
  .object({
    service: serviceNameSchema,
    action: z.enum(['deploy', 'rollback', 'restart', 'stop', 'start', 'remove', 'secrets']),
    /**
     * For 'deploy': the buildHash of a release that was pushed to the leader. For 'rollback': a version or a prefix of
     * a buildHash; by default the previous release.
     */
    release: z.string().min(1).max(200).exactOptional(),
    secrets: secretsChangeSchema.exactOptional(),
    options: optionsSchema.exactOptional(),
    rehearsal: rehearsalTicketSchema.exactOptional(),
    /** Start only if the plan's hash begins with this. */
    planHash: z.string().refine(isHashPrefix, '8 to 64 lower-case hex digits').exactOptional(),
    /** The caller, for the record. */
    by: z.string(),
    /** The newest protocol whose fields the client can write into a release. A client of 0.9.0 names none. */
    clientProtocol: count.exactOptional(),
  })
  .refine(
    ({ action, release, options }) =>
      action !== 'deploy' || (release === undefined ? options?.answer !== undefined : isBuildHash(release)),
    { path: ['release'], message: 'the buildHash of a pushed release' },
  )
  .refine(({ action, secrets }) => (action === 'secrets') === (secrets !== undefined), {
    path: ['secrets'],
    message: "required for the action 'secrets', and not allowed for others",
  })
  // Only operators change secrets, so no other role can accept old ones.
  .refine(({ action, options }) => action === 'secrets' || options?.acceptOld === undefined, {
    path: ['options', 'acceptOld'],
    message: "allowed only for the action 'secrets'",
  })
  .refine(({ action, options }) => action === 'deploy' || options?.membersChanged === undefined, {
    path: ['options', 'membersChanged'],
    message: "allowed only for the action 'deploy'",
  })
  .refine(({ action, options }) => action === 'deploy' || options?.takeDomain === undefined, {
    path: ['options', 'takeDomain'],
    message: "allowed only for the action 'deploy'",
  })
  .refine(
    ({ action, options }) => action === 'start' || action === 'deploy' || options?.acceptEmptyData === undefined,
    {
      path: ['options', 'acceptEmptyData'],
      message: "allowed only for the actions 'start' and 'deploy'",
    },
  )
  .refine(({ action, options }) => action === 'restart' || options?.process === undefined, {
    path: ['options', 'process'],
    message: "allowed only for the action 'restart'",
  });

export interface DeployRequest extends Omit<z.infer<typeof deployRequestSchema>, 'clientProtocol'> {
  /**
   * Only operators create and remove services. The schema drops this field, and the server sets it from the
   * certificate. Default false.
   */
  isOperator?: boolean;
  /** The client lacks the newest fields of the manifest, so a refusal that needs one must name the upgrade. */
  isOlderClient?: true;
  /** The id of the restore or move that makes this request. The schema drops it too. Its 'start' may name a buildHash. */
  restore?: string;
}

/** `by` is the caller, for the record. */
export const approvalSchema = z.object({ service: serviceNameSchema, updateId: z.string().max(200), by: z.string() });
export type Approval = z.infer<typeof approvalSchema>;

export const publishedRequestSchema = z.object({ service: serviceNameSchema, paths: sitePaths });
export type PublishedRequest = z.infer<typeof publishedRequestSchema>;

export interface PlannedHost {
  nodeId: string;
  /** null if the service does not run there yet. */
  from: ReleaseRef | null;
  state: InstanceState | 'offline';
  /** The state of `web` alone, 'absent' on a host without it. Absent if `state` says the same. */
  web?: InstanceState;
  /** 'retire': it stops running the service. 'later': it is offline and follows when it returns. */
  does: 'change' | 'retire' | 'nothing' | 'later';
  /** With `quorum`. 'unknown': it did not answer, or is behind. */
  member?: 'leader' | 'follower' | 'down' | 'unknown';
}

export interface PlannedProcess {
  name: string;
  /** Its replicas on each host. */
  count: number;
  singleton?: true;
  /** For a singleton: the host that keeps it, or else those among which the leader chooses. */
  hosts: string[];
}

/** Requests for this target of `uses` or `routes` get 503 on these hosts. */
export interface MissingTarget {
  service: string;
  nodeIds: string[];
  /** Fits after its name, such as "is not deployed". */
  why: string;
  next: string;
}

export interface DeployPlan extends Gate, Pick<Deployment, 'moves'> {
  /** `urls` has only its address on the loopback of its hosts. */
  internal?: true;
  service: string;
  action: Deployment['action'];
  /** No release of this service has been committed yet. */
  isNew: boolean;
  target: ReleaseRef;
  planHash: string;
  order: PlannedHost[];
  atOnce: number;
  /** How many healthy instances keep serving at any time. */
  keepServing: number;
  sizeBytes: number;
  /** The contents that the hosts lack, added up, before compression. */
  sendBytes?: number;
  expectedMs: number;
  refusals: Refusal[];
  /** Warnings, such as the interruption on a single host. */
  notes: string[];
  /** Those of them that say how it proceeds. A client of 0.10.0 takes them out of `notes`, and shows them as steps. */
  procedure?: string[];
  /** For 'deploy': the nodes on which the upload has repaired the target, and the online hosts that report it as damaged. */
  repaired?: string[];
  damaged?: string[];
  /** For 'remove': the `data` directories that it deletes. */
  deletes?: { nodeId: string; paths: string[] }[];
  /** The commands of the release that it runs. */
  jobs?: JobKind[];
  /** With `rehearse`, unless the deployment is the first or is refused for another reason. */
  rehearsal?: PlannedRehearsal;
  /** The hosts that take a snapshot before the `releaseCommand`. */
  snapshotHosts?: string[];
  /** The same before the `afterCommand`, or after the stop of a removal. A host with `why` cannot, and keeps its data. */
  snapshotsAfter?: HostSnapshot[];
  /** Both are local copies of the databases, because the service has no snapshots. */
  localCopies?: true;
  /** Of the jobs that it repeats. */
  firstAttempts?: FirstAttempt[];
  /** Present behind a load balancer. */
  rotation?: RotationTiming;
  /** Where the processes of the target run. Absent if it has only `web`, on all hosts. */
  processes?: PlannedProcess[];
  /** For 'restart': only this process restarts. */
  process?: string;
  /** With a domain: the addresses of the service afterwards, and whether `web` starts beside the old process. */
  urls?: string[];
  overlap?: boolean;
  /** The names that redirect to the first of `urls`. Absent without any. */
  redirects?: string[];
  /** A rollback in which all hosts switch together. */
  urgent?: true;
  /** With `quorum`. `together` are the members that change at once, because there is no quorum. */
  quorum?: { members: number; needed: number; stepDown: boolean; together: string[] };
  /** Present if it pauses for an operator's approval. */
  oneWay?: OneWay;
  image?: KnownImage;
}

export interface InstanceView extends InstanceFindings {
  nodeId: string;
  healthy: boolean;
  state: InstanceState | 'offline';
  /** null without a port that other machines can reach. */
  url: string | null;
  /** Why it is not healthy; '' if it is. */
  reason: string;
  release: ReleaseRef | null;
  onTrial: boolean;
  /** A deployment drains or restarts it just now. */
  changing?: true;
  /** Its crashes in the last 10 minutes, and how the last one ended. Absent without any. */
  restarts?: number;
  lastCrash?: string;
  /** It has crashed so often that it counts as failing, even while it passes its checks. */
  crashLoop?: true;
  adopted?: Adoption;
  /** `rollback --local` chose its release, which stays until the next `deploy` or `rollback`. */
  rolledBackLocally?: true;
  /** The buildHashes of its damaged releases until they are repaired, and how the first of them differs. */
  damaged?: string[];
  damage?: string;
  /** `hosts` no longer matches it, so it is not watched. With HTTPS, its certificate is not renewed; null is unknown. */
  unplaced?: { certificateExpiresAt?: string | null };
  /** Why its proxy does not serve the domains, with the remedy. */
  proxyProblem?: string;
  /** Its cause and its remedy, if the host has reported them apart. */
  proxyFault?: { seen: string; next: string };
  /** Other machines can reach it around the proxy. */
  exposed?: true;
  /** Absent if the release has `web` and no other process. */
  processes?: ProcessSummary[];
  /** With `quorum`. */
  member?: MemberView;
}

/** What a member's `status` command has just said. */
export interface MemberAnswer {
  nodeId: string;
  /** Of the release on that host, or ''. */
  version: string;
  /** null without a valid answer, which `problem` explains. */
  status: MemberStatus | null;
  problem: string;
  /** With secrets masked. Only those who may read logs get it. */
  output: string[];
}

export interface SingletonView {
  name: string;
  /** The host that may run it, or null if no host can. */
  nodeId: string | null;
  /** 'moving': it waits until that host confirms the stop. 'unknown': that host is silent, so it may still run. */
  state: InstanceState | 'moving' | 'unknown';
}

export interface RunView {
  id: string;
  schedule: string;
  /** ISO 8601. For `jobs run`, the time of the request. */
  dueAt: string;
  /** 'skipped': the previous run had not ended. 'missed': it could not start. 'lost': its result is unknown. */
  state: 'running' | 'succeeded' | 'failed' | 'skipped' | 'missed' | 'lost';
  /** '' while it runs and after a success. */
  why: string;
  /** The due times that a skipped or missed entry stands for, from `dueAt` on. Default 1. */
  times?: number;
  nodeId?: string;
  startedAt?: string;
  endedAt?: string;
  /** The user of `jobs run`. */
  by?: string;
  /** The user of `jobs stop`. The run may have ended in another way before its host got that request. */
  stoppedBy?: string;
}

export interface ScheduleView extends Omit<ScheduleSpec, 'run'> {
  name: string;
  paused: boolean;
  /** The committed release no longer has it, so `at` is ''. It is listed for a run that lasts, or that was stopped. */
  removed?: true;
  /** ISO 8601. null while it is paused or the service is stopped. */
  nextAt: string | null;
  /** Why it does not run although it is not paused. */
  stalled?: string;
  /** Those that run, then the ended ones, each newest first. A `ServiceView` has only the latest ended one. */
  runs: RunView[];
  lastSuccessAt?: string;
  /** The due times and requested runs with each result since the schedule was first deployed. */
  totals: Record<Exclude<RunView['state'], 'running'>, number>;
}

export interface ServiceView extends Gate {
  name: string;
  /** The committed release, or null if there is none yet. */
  release: ReleaseRef | null;
  hosts: Placement;
  /**
   * With `data` or `database`: the nodes that have it. `pinned`: the leader keeps the service on them, because the manifest has no
   * `hosts`. `webHosts` are those of the process `web`.
   */
  data?: { hosts: string[]; pinned: boolean; database?: 'postgres'; redis?: true; webHosts?: Placement };
  /** One for each domain. Empty without any. */
  urls?: string[];
  /** The names that redirect to the first of `urls`. Absent without any. */
  redirects?: string[];
  /** `urls` has only its address on the loopback of its hosts. */
  internal?: true;
  /** The services that the committed release calls, by the variable that has their URL. */
  uses?: Record<string, string>;
  missingTargets?: MissingTarget[];
  /** The conditions that it explains need no action. */
  reboot?: PlannedAbsence | undefined;
  /** Absent if it has no domain with HTTPS. */
  certificates?: (CertificateView & { domain: string })[];
  /** The Debian packages that the committed release needs on its hosts. Absent without any. */
  packages?: string[];
  /** It was stopped with `claudecluster stop`. */
  stopped: boolean;
  /** Its proxies answer clients with 503. `since` is ISO 8601. */
  maintenance?: { message: string; by: string; since: string };
  /** Its latest restore. `awaitsResume`: workers, schedules and pruning wait for `snapshots resume`. */
  restore?: {
    phase: RestoreView['phase'];
    isRunning: boolean;
    awaitsResume: boolean;
    pruningWaits?: true;
    /** After `--no-start`: the host with the restored data. */
    awaitsStartOn?: string;
    /** It has the data of that service, so workers and schedules wait for `snapshots resume`. */
    waitsAsCopyOf?: string;
    /** Another cluster has taken this snapshot after `snapshots resume`. */
    savedElsewhere?: RestoreView['snapshot'];
  };
  /** Its latest move to another host. It has `pause` while it keeps the service down; an 'overdue' one is an outage. */
  move?: Pick<MoveView, 'id' | 'from' | 'to' | 'phase'> & { isRunning: boolean; pause?: 'expected' | 'overdue' };
  /** The nodes that it has moved away from, whose proxies forward its domains. Absent without any. */
  forwardedBy?: string[];
  /** The nodes that keep its data from before a move. Absent without any. */
  oldDataOn?: string[];
  /** A one-way upgrade has set it, and no version below it starts. */
  minimumVersion?: string;
  /** Of the current release. Before the first commit, of the release that was tried last. */
  image?: KnownImage;
  /** The `data` directories of the same release. Absent without any. */
  dataPaths?: string[];
  /** Until this time, ISO 8601, the leader rolls the committed release back if it fails. */
  watchedUntil?: string;
  /** It sends a notification instead, because of the minimum version or an `afterCommand`. */
  watchOnlyNotifies?: true;
  /** With `quorum`, by the latest heartbeats. */
  quorum?: QuorumView;
  /** The nodes that run it or should. */
  nodes: InstanceView[];
  /** The running deployment, or else the last one. */
  deployment: DeploymentSummary | null;
  /** Its running move or restore, or else the last one. */
  dataChange?: DataChange;
  /** What its deployments wait for: `services answer`, `services approve` or `deployments resume`. */
  awaits?: 'answer' | 'approval' | 'resume';
  /** Of the committed release. Both are absent without any. */
  singletons?: SingletonView[];
  schedules?: ScheduleView[];
  snapshots?: SnapshotsView;
  /** It has `data` or a database and could have snapshots, but they are off. */
  lacksSnapshots?: true;
  /** What an operator should know, such as differences between the hosts of an adopted service. */
  notes?: string[];
}

export interface DeploymentSummary extends UpdateSummary, Pick<Deployment, 'automatic' | 'partOf'> {
  action: Deployment['action'];
  /** In the history: it waits for a user. */
  paused?: true;
}

/** A move or a restore. The deployments that are its steps name it in `partOf`. */
export type DataChange = Pick<DeploymentSummary, 'id' | 'startedAt' | 'endedAt' | 'startedBy'> & {
  /** null while it runs. After 'unhealthy', the data has changed and the service did not start on it. */
  outcome: 'done' | 'unhealthy' | 'aborted' | 'failed' | null;
} & ({ kind: 'move'; from: string; to: string } | { kind: 'restore'; snapshot: string; isUndo?: true });

export interface ServiceReleaseRow extends ReleaseRef {
  role: 'current' | 'previous' | 'other';
  blocked: { why: string; at: string } | null;
  /** How its last deployment failed, with the application's last lines as evidence. */
  failure: HostFailure | null;
}

export interface ServiceDetail extends ServiceView {
  /** Both lists have the newest entry first. */
  releases: ServiceReleaseRow[];
  deployments: DeploymentSummary[];
  /** Newest first. Absent without any. */
  dataChanges?: DataChange[];
  /** The hosts of its recent builds, the latest first. Absent without any. */
  buildHosts?: string[];
}

export const stagingViewSchema = z.object({
  /** The hosts that have ended their staging, and all hosts that change. */
  hosts: count,
  hostsTotal: count,
  /** The sum for all hosts, or null if none has reported a transfer. */
  progress: progressSchema.nullable(),
});
export type StagingView = z.infer<typeof stagingViewSchema>;

/**
 * All methods throw ClusterError. Only the leader serves `admitBuild`, `checkLocalBuild`, `finishBuild`, `plan`,
 * `start`, `staging`, `recipients`, `askMembers`, `publishedFiles`, `changeSchedule`, `changeDomains` and
 * `changeMaintenance`; other voters throw 'not-leader'.
 */
export interface ServiceControl {
  list(): Promise<ServiceView[]>;
  /** Throws 'not-found'. */
  show(name: string): Promise<ServiceDetail>;
  /**
   * Asks the hosts for the figures of one service, or of all. They may be a few seconds old. Only the view of one
   * service has `hosts`, and response times in its series. Throws 'not-found'.
   */
  traffic(service?: string): Promise<TrafficView[]>;
  /** Asks the hosts what takes their time. Throws 'not-found', or 'usage' for a period that they do not keep. */
  top(request: TopRequest): Promise<TopView>;
  /** Runs `status` on all members now. Throws 'not-found', or 'refused' for a service without `quorum`. */
  askMembers(name: string): Promise<MemberAnswer[]>;
  /** Lets deployers deploy a service of this name. Repeating it has no effect. */
  create(name: string, by: string): Promise<void>;
  /** Throws 'refused' if a deployment of the release would be refused. */
  admitBuild(request: AdmitRequest): Promise<BuildAdmission>;
  /** The same for an image that the client builds. */
  checkLocalBuild(request: LocalAdmitRequest): Promise<void>;
  /** Returns the release to deploy, which the leader then has. It may be that of an equal build that finished first. */
  finishBuild(build: FinishedBuild): Promise<{ release: string }>;
  plan(request: DeployRequest): Promise<DeployPlan>;
  /** Starts the rehearsal of the request's ticket, if its plan says that one is due. Only the leader serves both. */
  startRehearsal(request: DeployRequest): Promise<void>;
  followRehearsal(ref: RehearsalRef): Promise<RehearsalProgress>;
  /** Throws 'refused' or 'update-running'. */
  start(request: DeployRequest): Promise<UpdateRecord>;
  /** Lets a one-way upgrade pass its moment. Throws 'not-found' unless it runs, and 'refused' unless it waits for that. */
  approve(request: Approval): Promise<UpdateRecord>;
  /** Returns null without a running deployment. */
  staging(name: string): Promise<StagingView | null>;
  secrets(name: string): Promise<SecretsView>;
  /** Returns the names under `env` in the committed release, as far as a host responds. Throws 'not-found'. */
  envNames(name: string): Promise<string[]>;
  /** Returns the digests of the notes that the last deployment had, or none for an unknown service. */
  shownNotes(name: string): Promise<string[]>;
  /** Only the leader serves it. */
  setShownNotes(notes: ShownNotes): Promise<void>;
  /** Returns those of the paths that the running release serves with `static`, or null if no node can tell. */
  publishedFiles(request: PublishedRequest): Promise<string[] | null>;
  /** `hosts` applies until the service's first deployment. */
  recipients(name: string, hosts?: Placement): Promise<Recipient[]>;
  /** Returns the schedules of the committed release, with their history. Throws 'not-found'. */
  schedules(name: string): Promise<ScheduleView[]>;
  /** Throws 'not-found', or 'refused' if a run cannot start now. */
  changeSchedule(request: ScheduleRequest): Promise<ScheduleView>;
  domains(): Promise<DomainsView>;
  /** 'renew' throws 'not-found' for a domain that the service does not have. */
  changeDomains(change: DomainsChange): Promise<void>;
  /** Returns when the responding proxies have the change. Throws 'not-found', or 'refused' without a domain. */
  changeMaintenance(request: MaintenanceRequest): Promise<MaintenanceResult>;
  /** Only the leader serves it. Throws 'not-found', or 'refused' without a database. */
  changePasswords(request: PasswordRequest): Promise<PasswordState>;
  /** Only the leader serves it. */
  snapshots: CallSnapshots;
  /** Returns the labels by node. */
  labels(): Promise<Record<string, Labels>>;
  /** Changes the labels of a node, and returns all of them. null removes one. */
  label(nodeId: string, changes: Record<string, string | null>): Promise<Labels>;
}
