/**
 * Assembles a voter's part in running the cluster: heartbeat, membership, leadership, journal, updater, notifications
 * and the Control API.
 */

import { createPingSender, createWebhookSender } from '../../adapters/webhooks.ts';
import { saveBackup } from '../../agent/backup/save.ts';
import type { ClusterQueries } from '../../agent/node/cluster-queries.ts';
import { runNotificationHook } from '../../agent/node/hooks.ts';
import { localReleases } from '../../agent/node/local-releases.ts';
import type { GrpcClientPool } from '../../api/client-pool.ts';
import { withOwnAgent } from '../../api/own-agent.ts';
import { refusalOfPem } from '../../api/revoked.ts';
import { serviceOfId } from '../../base/service-names.ts';
import { answerClusterQueries } from '../../cluster/answer-queries.ts';
import { type Backups, createBackups } from '../../cluster/backups.ts';
import { atLeader, createControl } from '../../cluster/control/control.ts';
import type { Control } from '../../cluster/control/control-api.ts';
import { explainOutages, type OutageDeps } from '../../cluster/control/lost-quorum.ts';
import { createJournal, type Journal } from '../../cluster/journal/journal.ts';
import { createLeadership, type LeadershipHandle } from '../../cluster/leadership/leadership.ts';
import { knownClusterId } from '../../cluster/members/bootstrap-files.ts';
import { readOtherVoters } from '../../cluster/members/generation.ts';
import { createHeartbeat, type Heartbeat } from '../../cluster/members/heartbeat.ts';
import { createMembership, type LiveMembership } from '../../cluster/members/membership.ts';
import { approveMember } from '../../cluster/members/registration.ts';
import { changeReceivers } from '../../cluster/notifications/change-receivers.ts';
import { runNotifications } from '../../cluster/notifications/deliver.ts';
import { type ClusterNotification, cloudEvent, messageFor } from '../../cluster/notifications/notification.ts';
import { createPinger, type Pinger } from '../../cluster/notifications/pings.ts';
import type { Receiver } from '../../cluster/notifications/receivers.ts';
import { createRaft, type RaftView } from '../../cluster/raft.ts';
import { RollingUpdater } from '../../cluster/updater.ts';
import { certificateLifeMs, type NodeConfig } from '../../config/node.ts';
import { createDeployments, type Deployments } from '../../deploy/deployments.ts';
import { createServiceGatherer } from '../../deploy/notifications/gather-services.ts';
import { explainReboots } from '../../deploy/views/planned-reboot.ts';
import { type KnownAddress, type Survey, surveyHosts } from '../../deploy/views/survey.ts';
import { ClusterError } from '../../errors.ts';
import type { Store } from '../../ports/store.ts';
import type { Delivery } from '../../ports/webhooks.ts';
import { readDiskSpace } from '../../release/disk-space.ts';
import { releasePath } from '../../release/store.ts';
import { readVersion } from '../../release/version.ts';
import { isEnded } from '../../rollout/record.ts';
import type { ServiceAgent } from '../../services/messages.ts';
import { changeMembers } from '../admission/change-members.ts';
import { admitReleases } from '../admit-releases.ts';
import { saveDeps } from '../backup.ts';
import { openPageSession, renewClientCertificate } from '../certificates/clients.ts';
import { composeCertificatePorts } from './certificate-ports.ts';
import type { NodeContext, StoreContext } from './context.ts';
import type { Stores } from './etcd.ts';
import { composeSelfStatus, type SelfStatus, type SelfStatusDeps } from './self.ts';

export interface ClusterParts {
  leadership: LeadershipHandle;
  raft: RaftView;
  journal: Journal;
  updater: RollingUpdater;
  control: Control;
  deployments: Deployments;
  /** Answers the cluster queries of a node. */
  answers(nodeId: string): ClusterQueries;
  backups: Backups;
  pinger: Pinger;
  /** These two need no store. */
  knownNodes(): KnownAddress[];
  survey(): Promise<Survey>;
}

export interface ClusterDeps {
  stores: Stores;
  presence: Presence;
  clientPool: GrpcClientPool;
}

/** The parts of a voter that its services and background jobs share. */
export type VoterCore = ClusterDeps & ClusterParts;

/** True if the cluster uses an external etcd, so that no voter runs a member. */
const usesExternalEtcd = ({ etcd }: Pick<NodeConfig, 'etcd'>): boolean => etcd !== undefined && 'endpoints' in etcd;

export function composeCluster(context: NodeContext, deps: ClusterDeps, ownAgent: () => ServiceAgent): ClusterParts {
  const { config, clock, logger } = context;
  const { nodeId, heartbeatMs } = config;
  const { stores, presence, clientPool } = deps;
  const { store } = stores;
  const { membership } = presence;
  const leadership = createLeadership({
    store,
    clock,
    logger,
    nodeId,
    pollMs: Math.max(2_000, heartbeatMs),
    lease: presence.heartbeat.lease,
    onLease: presence.heartbeat.onLease,
    mayCampaign: () => !presence.isDraining() && presence.isHealthy(),
    // The Raft leader of an external etcd belongs to no node.
    raftLeader: async () => (usesExternalEtcd(config) ? null : raft.raftLeader()),
  });
  const raft = createRaft({ admin: stores.admin, leadership, clock });
  const journal = createJournal(store, clock, nodeId, logger, config.history.keep);
  const backups = createBackups({
    store,
    clock,
    logger,
    nodeId,
    leads: () => raft.isLeader(),
    ...config.backup,
    ...(usesExternalEtcd(config) ? { everyMs: 0 } : {}),
    save: (why, timeoutMs) => saveBackup(saveDeps(context, stores), why, timeoutMs),
  });
  const pinger = createPinger({
    ...{ store, clock, logger, heartbeatMs },
    send: createPingSender(),
    leads: () => raft.isLeader(),
    heartbeatMsAgo: () => presence.heartbeat.written().lastMsAgo,
  });
  const agents = withOwnAgent(clientPool.serviceAgents, { nodeId, clock, ownAgent });
  const deployments = createDeployments({
    store,
    membership,
    raft,
    epochIfOnlyVoter: () => (presence.isOnlyVoter() ? leadership.epoch() : null),
    agents,
    clock,
    logger,
    selfNodeId: nodeId,
    heartbeatMs,
    certificatePorts: composeCertificatePorts(context, store),
  });
  const updater = new RollingUpdater({
    membership,
    raft,
    clientPool,
    logger,
    selfNodeId: nodeId,
    journal,
    releases: localReleases(config.base, admitReleases(config)),
    clock,
    service: config.service,
    heartbeatMs,
    reboots: { store, ask: clientPool.commandReboot, ...deployments.reboots },
    stragglers: config.stragglers,
    ...(usesExternalEtcd(config) ? {} : { backups }),
  });
  const knownNodes = (): KnownAddress[] => lastKnownNodes(context, membership);
  const outages: OutageDeps = {
    store,
    clock,
    clientPool,
    selfNodeId: nodeId,
    isStoreSuspect: () => (membership.lastView().ageMs ?? Number.POSITIVE_INFINITY) > heartbeatMs + 1_000,
    readSpace: () => readDiskSpace(context.boot.etcd),
    otherVoters: usesExternalEtcd(config)
      ? null
      : () => knownNodes().filter((one) => one.role === 'voter' && one.nodeId !== nodeId),
  };
  // The check of a certificate needs no store.
  const { checkCertificate, ...stored } = deployments.route(
    composeControl(context, deps, { raft, journal, updater, pinger }),
  );
  const services = explainReboots(deployments.control, () => journal.current());
  const answers = (caller: string): ClusterQueries =>
    withDeployments(answerClusterQueries({ store, raft, clock, journal }, caller), deployments);
  return {
    ...{ leadership, raft, journal, updater, backups, pinger, answers, knownNodes },
    control: { ...explainOutages(outages, stored), checkCertificate },
    deployments: { ...deployments, control: explainOutages(outages, services) },
    survey: () => surveyHosts({ clientPool, clock, knownNodes }),
  };
}

/** A start without a quorum has no membership view, so it uses the voters that the previous run saw. */
function lastKnownNodes({ config, boot }: NodeContext, membership: LiveMembership): KnownAddress[] {
  const { nodes } = membership.lastView();
  if (nodes.length > 0) return nodes.filter(({ status }) => status !== 'pending_approval');
  const voters = [{ nodeId: config.nodeId, address: config.advertise }, ...readOtherVoters(boot.data)];
  return voters.map((one) => ({ ...one, role: 'voter' }));
}

/** Answers the queries about a service from its own records. */
function withDeployments(queries: ClusterQueries, deployments: Deployments): ClusterQueries {
  return {
    ...queries,
    async updateEnded(id) {
      const service = serviceOfId(id);
      if (service === null) return queries.updateEnded(id);
      const record = await deployments.journalOf(service).get(id);
      return record === null || isEnded(record);
    },
    mayFetch: (query) =>
      query.service === undefined ? queries.mayFetch(query) : deployments.mayFetch(query.nodeId, query.service),
  };
}

function composeControl(
  { config, boot, clock, logger, tls, revoked }: NodeContext,
  { stores, presence, clientPool }: ClusterDeps,
  { pinger, ...parts }: Pick<ClusterParts, 'raft' | 'journal' | 'updater' | 'pinger'>,
): Control {
  const { store } = stores;
  return createControl({
    ...parts,
    clusterId: knownClusterId(boot) ?? '',
    selfNodeId: config.nodeId,
    store,
    membership: presence.membership,
    clientPool,
    clock,
    heartbeatMs: config.heartbeatMs,
    describeRelease: (hash) => readVersion(releasePath(config.base, hash)).catch(() => null),
    changeMembers: (request, by) => {
      const { admin } = stores;
      const { raft } = parts;
      const { membership } = presence;
      const issuing = { data: boot.data, certificateLifeMs: certificateLifeMs(config), join: config.join };
      return changeMembers({ store, admin, raft, membership, clock, logger, ...issuing }, request, by);
    },
    changeNotices: (request, by) => {
      const send = createNotificationSender(knownClusterId(boot) ?? '');
      const { membership } = presence;
      const leadersPinger = () => atLeader({ ...parts, selfNodeId: config.nodeId, membership }, async () => pinger);
      return changeReceivers({ store, clock, send, leadersPinger }, request, by);
    },
    openSession: (request, opener) => {
      const issue = request.renews === true ? renewClientCertificate : openPageSession;
      return issue({ store, clock, logger, data: boot.data }, request, opener);
    },
    checkCertificate: async ({ certificate }) => ({
      refused: refusalOfPem(certificate, { tls, revoked, nowMs: Date.parse(clock.wallIso()) }),
    }),
    approveMember: async (id) => {
      if (await approveMember(store, id)) return;
      throw new ClusterError('not-found', `no node ${id} asked to join`, { seen: id, next: '`claudecluster status`' });
    },
  });
}

export interface Presence extends SelfStatus {
  heartbeat: Heartbeat;
  membership: LiveMembership;
  /** As of the last read of the membership. */
  isOnlyVoter(): boolean;
}

export interface PresenceDeps extends Omit<SelfStatusDeps, 'written'> {
  stores: Stores;
}

export function composePresence(context: StoreContext, { stores, ...own }: PresenceDeps): Presence {
  const { config, clock, logger, managed, incarnation } = context;
  const { nodeId, heartbeatMs, leaseMs } = config;
  const self = composeSelfStatus(context, { ...own, written: () => heartbeat.written() });
  const heartbeat = createHeartbeat({
    store: stores.own,
    clock,
    logger,
    nodeId,
    incarnation,
    heartbeatMs,
    leaseMs,
    // A new Raft leader extends every lease by the election timeout. That must not delay the detection of a dead node.
    leaseTtlMs: Math.max(leaseMs - (managed?.electionMs ?? 1_000), leaseMs / 2),
    describe: self.describe,
  });
  const membership = createMembership({ store: stores.store, clock, logger, heartbeatMs });
  let voters = 0;
  membership.onChange((nodes) => {
    voters = nodes.filter(({ role }) => role === 'voter').length;
  });
  return { ...self, heartbeat, membership, isOnlyVoter: () => voters === 1 };
}

export function createNotificationSender(
  clusterId: string,
): (to: Receiver, notification: ClusterNotification) => Promise<Delivery> {
  const send = createWebhookSender();
  return (to, notification) => send(to, { id: notification.id, ...messageFor(clusterId, notification, to.format) });
}

export interface NotificationParts {
  store: Store;
  journal: Journal;
  control: Pick<Control, 'status'>;
  membership: Pick<LiveMembership, 'lastView'>;
  deployments: Deployments;
  pinger: Pinger;
  clusterId: string;
  leads(): boolean;
}

export function composeNotifications(
  { config, clock, logger, ending }: NodeContext,
  { store, journal, control, membership, deployments, pinger, clusterId, leads }: NotificationParts,
): (signal: AbortSignal) => Promise<void> {
  const { own: base, nodeId, heartbeatMs, hooks } = config;
  const { notice: hook } = hooks;
  const run = { base, nodeId, signal: ending.signal };
  const notify = (signal: AbortSignal): Promise<void> =>
    runNotifications(
      {
        store,
        journal,
        clock,
        logger,
        leads,
        createServiceGatherer: () => createServiceGatherer({ store, journal, deployments, clock, logger }),
        status: () => control.status(),
        knownNodes: () => membership.lastView().nodes,
        send: createNotificationSender(clusterId),
        hook:
          hook === undefined
            ? null
            : (notification) =>
                runNotificationHook({ ...run, ...hook }, notification.type, cloudEvent(clusterId, notification)),
        everyMs: heartbeatMs,
      },
      signal,
    );
  return async (signal) => void (await Promise.all([notify(signal), pinger.run(signal)]));
}
