/** Assembles a voter's part in leading the cluster: leadership, Raft, journal, updater and the Control API. */

import { type Backups, createBackups } from '../../cluster/aftercare/backups.ts';
import { createControl } from '../../cluster/control/control.ts';
import type { Control } from '../../cluster/control/control-api.ts';
import { createJournal, type Journal } from '../../cluster/journal/journal.ts';
import { createLeadership, type LeadershipHandle } from '../../cluster/leadership/leadership.ts';
import { changeReceivers } from '../../cluster/notices/change-receivers.ts';
import { createRaft, type RaftView } from '../../cluster/raft.ts';
import { RollingUpdater } from '../../cluster/updater.ts';
import { ClusterError } from '../../errors.ts';
import type { GrpcClientPool } from '../../grpc/client-pool.ts';
import { createControlClient } from '../../grpc/control-client.ts';
import { refusalOfPem } from '../../grpc/revoked.ts';
import { saveBackup } from '../../host/backup/save.ts';
import { localReleases } from '../../host/local-releases.ts';
import { knownClusterId } from '../../members/bootstrap-files.ts';
import { type Fellow, readFellows } from '../../members/fellows.ts';
import { approveMember } from '../../members/registration.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { releasePath } from '../../release/store.ts';
import { readVersion } from '../../release/version.ts';
import { changeMembers } from '../admission/change-members.ts';
import { admitReleases } from '../admit-releases.ts';
import { saveDeps } from '../backup.ts';
import { openPageSession } from '../certificates/page-session.ts';
import { renewPerson } from '../certificates/renew-person.ts';
import { certificateLifeMs, isInstalled, type NodeConfig } from '../config.ts';
import type { NodeContext } from './context.ts';
import { sendNotice } from './notices.ts';
import type { Presence } from './presence.ts';
import type { Stores } from './stores.ts';

export interface ClusterParts {
  leadership: LeadershipHandle;
  raft: RaftView;
  journal: Journal;
  updater: RollingUpdater;
  control: Control;
  backups: Backups;
}

export interface ClusterDeps {
  stores: Stores;
  presence: Presence;
  clientPool: GrpcClientPool;
}

/** The parts of a voter that its services and background jobs share. */
export type VoterCore = ClusterDeps & ClusterParts;

/** True if the cluster uses an external etcd, so that no voter runs a member. */
const isApart = ({ etcd }: Pick<NodeConfig, 'etcd'>): boolean => etcd !== undefined && 'endpoints' in etcd;

export function composeCluster(context: NodeContext, deps: ClusterDeps): ClusterParts {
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
    lease: presence.heartbeat.lease,
    onLease: presence.heartbeat.onLease,
    mayCampaign: () => !presence.isDraining() && presence.isHealthy(),
    // The Raft leader of an external etcd belongs to no node.
    raftLeader: async () => (isApart(config) ? null : raft.raftLeader()),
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
    ...(isApart(config) ? { everyMs: 0 } : {}),
    save: (why, timeoutMs) => saveBackup(saveDeps(context, stores), why, timeoutMs),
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
    stragglers: config.stragglers,
    ...(isApart(config) ? {} : { backups }),
  });
  const control = composeControl(context, deps, { raft, journal, updater });
  return { leadership, raft, journal, updater, control, backups };
}

function composeControl(
  { config, boot, clock, logger, tls, revoked }: NodeContext,
  { stores, presence, clientPool }: ClusterDeps,
  parts: Pick<ClusterParts, 'raft' | 'journal' | 'updater'>,
): Control {
  const { store } = stores;
  /** A start without a quorum has no membership view, so it uses the voters that the previous run saw. */
  const otherVoters = (seen: readonly NodeInfo[]): readonly Fellow[] =>
    seen.length === 0
      ? readFellows(boot.data)
      : seen.filter((one) => one.role === 'voter' && one.nodeId !== config.nodeId);
  return createControl({
    ...parts,
    clusterId: knownClusterId(boot) ?? '',
    selfNodeId: config.nodeId,
    store,
    membership: presence.membership,
    clientPool,
    clock,
    heartbeatMs: config.heartbeatMs,
    otherVoters: isApart(config) ? null : () => otherVoters(presence.membership.lastView().nodes),
    controlAt: isInstalled(config)
      ? null
      : ({ nodeId, address }) =>
          createControlClient({ addresses: [address], tls, logger, channel: { nodes: [nodeId] } }),
    describeRelease: (hash) => readVersion(releasePath(config.base, hash)).catch(() => null),
    changeMembers: (request, by) => {
      const { admin } = stores;
      const { raft } = parts;
      const { membership } = presence;
      const issuing = { data: boot.data, certificateLifeMs: certificateLifeMs(config), join: config.join };
      return changeMembers({ store, admin, raft, membership, clock, logger, ...issuing }, request, by);
    },
    changeNotices: (request, by) => {
      const send = sendNotice(knownClusterId(boot) ?? '');
      return changeReceivers({ store, clock, send }, request, by);
    },
    openSession: (request, opener) => {
      const issue = request.renews === true ? renewPerson : openPageSession;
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
