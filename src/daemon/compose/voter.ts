/**
 * Assembles a voter from these parts:
 *
 * - etcd.ts: connections to etcd
 * - cluster.ts: leadership, journal, updater and the Control API
 * - voter-services.ts: everything that the voter serves
 * - voter-certificates.ts: renewal, revocation and CA rotation
 * - voter-admission.ts: new nodes and changes of the Raft group
 * - voter-exclusion.ts: detects a recovery that excluded this voter
 */

import { GrpcClientPool } from '../../api/client-pool.ts';
import type { Control } from '../../cluster/control/control-api.ts';
import { supersedeOlderLeader } from '../../cluster/leadership/supersede.ts';
import { createAttached } from '../../cluster/members/attached.ts';
import { isNamed, knownClusterId } from '../../cluster/members/bootstrap-files.ts';
import { readExclusion } from '../../cluster/members/generation.ts';
import { maxReportBytes } from '../../cluster/members/records.ts';
import { watchDamaged } from '../../cluster/reconcilers/damaged-releases.ts';
import { runSelfMaintenance } from '../../cluster/self-maintenance.ts';
import { reportAuditHead } from '../audit-head.ts';
import { createVoterLifecycle } from '../lifecycle/node.ts';
import type { NodeLifecycle } from '../lifecycle/parts.ts';
import { excludedVoterControl } from '../redirect-control.ts';
import { createWorkerNews } from '../worker-news.ts';
import { createWriteProbe } from '../write-probe.ts';
import type { LocalWork } from './agent.ts';
import { composeCluster, composeNotifications, composePresence, type VoterCore } from './cluster.ts';
import type { StoreContext } from './context.ts';
import { composeMember, composeStores } from './etcd.ts';
import { type FindEtcd, requireEtcd, watchNextEtcd, withEtcdCheck } from './etcd-binary.ts';
import { composeServices, type LocalServices } from './services.ts';
import { runAdmission } from './voter-admission.ts';
import { composeVoterCertificates } from './voter-certificates.ts';
import { composeExclusionCheck } from './voter-exclusion.ts';
import { composeVoterServices } from './voter-services.ts';

/** What a voter needs from its process and host. */
export interface VoterHost {
  /** Null with an external etcd. */
  findEtcd: FindEtcd | null;
  /** Shuts the daemon down cleanly, so that its service manager restarts it. */
  restart(): void;
}

/** Starts nothing and opens no connection. */
export function composeVoter(context: StoreContext, work: LocalWork, { findEtcd, restart }: VoterHost): NodeLifecycle {
  const { config, clock, logger, tls, release, audit } = context;
  const { nodeId, base, own, heartbeatMs } = config;
  const { tasks, verifier } = work;
  const stores = composeStores(context);
  const { store, admin } = stores;
  const member = composeMember(context, stores);
  const instances = () => local.heartbeatFields(maxReportBytes);
  const presence = composePresence(context, { stores, member, verifier, instances, draining: tasks.draining });
  const clientPool = new GrpcClientPool({ tls, proto: context.proto });
  const { control: ownControl, ...cluster } = composeCluster(
    context,
    { stores, presence, clientPool },
    () => local.served.agent,
  );
  const exclusion = readExclusion(context.boot.data);
  const redirect = exclusion === null ? null : excludedVoterControl(nodeId, exclusion);
  // Only a client that is about to pack a release asks for the targets.
  const targets: Control['targets'] = () => {
    if (raft.isLeader()) local.expectUpload();
    return ownControl.targets();
  };
  const control = redirect ?? { ...ownControl, targets };
  const { raft, journal } = cluster;
  const deployments = { ...cluster.deployments, control: redirect ?? cluster.deployments.control };
  const nextEtcd = findEtcd === null ? undefined : watchNextEtcd(findEtcd, clock);
  const answers = cluster.answers(nodeId);
  const queries = nextEtcd === undefined ? answers : withEtcdCheck(answers, { nodeId, nextEtcd, raft });
  const local: LocalServices = composeServices(context, {
    queries,
    touch: presence.heartbeat.touch,
    draining: presence.isDraining,
    exists: deployments.exists,
    locate: deployments.locate,
    onUpload: deployments.hearUpload,
  });
  const core: VoterCore = { ...cluster, control, deployments, stores, presence, clientPool };
  const { workerNews, attached } = composeAttachedWorkers(context, core);
  const certificates = composeVoterCertificates(context, core, workerNews, restart);
  const { everyMs } = config.probe;
  const running = async (): Promise<string | null> => (await journal.current())?.id ?? null;
  const probe = everyMs === 0 ? null : createWriteProbe({ store, clock, nodeId, everyMs, running });
  const services = composeVoterServices(context, core, {
    nextEtcd,
    queries,
    work,
    local,
    attached,
    probe,
    renew: certificates.renewal.renew,
  });
  return createVoterLifecycle({
    ...context,
    ...presence,
    ...cluster,
    ...work,
    workerNews,
    attached,
    store,
    member,
    certificates: certificates.renewal,
    etcdUsable: () => requireEtcd(findEtcd),
    // A voter that knows it is excluded need not ask again.
    mayParticipate:
      exclusion === null ? composeExclusionCheck(context, { presence, clientPool, restart }) : async () => false,
    repairReleases: (signal) =>
      watchDamaged({ ...presence, ...cluster, clientPool, clock, logger, heartbeatMs }, signal),
    notifications: composeNotifications(context, {
      ...{ store, journal, control, deployments, membership: presence.membership, leads: raft.isLeader },
      pinger: cluster.pinger,
      clusterId: knownClusterId(context.boot) ?? '',
    }),
    supersede: (signal) => {
      const { max: protocol } = context.version.protocol;
      const deps = { ...presence, ...cluster, store, clock, logger, nodeId, heartbeatMs, protocol };
      return supersedeOlderLeader(deps, signal);
    },
    admission: (signal) => runAdmission(context, core, signal),
    ownMemberId: async () => (await admin.members()).find((one) => one.name === nodeId)?.memberId ?? null,
    listen: services.listen,
    upkeep: async (signal) => {
      const mine = { base, own, nodeId, release: release.buildHash, healthy: presence.isHealthy };
      await Promise.all([
        runSelfMaintenance({ ...mine, store, clock, logger, heartbeatMs }, signal),
        probe?.run(signal),
        certificates.follow(signal),
        reportAuditHead({ audit, queries, clock, logger, everyMs: heartbeatMs }, signal),
      ]);
    },
    disconnect: async () => {
      await audit.close();
      await services.close();
      clientPool.closeAll();
      await stores.close();
    },
  });
}

/** The workers that report to this voter, and the cluster state that it sends them. */
function composeAttachedWorkers(context: StoreContext, { stores, presence }: VoterCore) {
  const { store } = stores;
  const { heartbeat, membership } = presence;
  const { config, boot, clock, logger } = context;
  const { nodeId, heartbeatMs } = config;
  const workerNews = createWorkerNews({ store, membership, clock, logger, heartbeatMs });
  const attached = createAttached({
    nodeId,
    store,
    clock,
    logger,
    lease: heartbeat.lease,
    onLease: heartbeat.onLease,
    membership,
    isNamed: (worker) => isNamed(boot, worker),
    news: workerNews.news,
  });
  return { workerNews, attached };
}
