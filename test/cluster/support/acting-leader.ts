/**
 * Runs a RollingUpdater in the test process as the leader of a real cluster. It holds the leadership in the name of a
 * worker, whose own daemon never campaigns. It uses the cluster's daemons, etcd, rsync and certificates.
 */
import { join } from 'node:path';
import { createEtcdStore } from '../../../src/adapters/etcd/store.ts';
import { systemClock as clock } from '../../../src/adapters/system-clock.ts';
import { localReleases } from '../../../src/agent/node/local-releases.ts';
import { GrpcClientPool } from '../../../src/api/client-pool.ts';
import { loadTls } from '../../../src/api/tls.ts';
import { keys } from '../../../src/base/store-keys.ts';
import { createJournal, type Journal } from '../../../src/cluster/journal/journal.ts';
import { createLeadership } from '../../../src/cluster/leadership/leadership.ts';
import { createMembership } from '../../../src/cluster/members/membership.ts';
import { createRaft } from '../../../src/cluster/raft.ts';
import { RollingUpdater } from '../../../src/cluster/updater.ts';
import { loadNodeConfig } from '../../../src/config/node.ts';
import type { Store } from '../../../src/ports/store.ts';
import type { DevNode } from '../../support/dev-cluster.ts';
import { silent, until } from './etcd.ts';
import { adminOf, storeOptionsOf } from './store-access.ts';

export interface ActingLeader {
  updater: RollingUpdater;
  journal: Journal;
  /** The nodeId of the current leader. */
  leader(): Promise<string | null>;
  stop(): Promise<void>;
}

/** @param voter provides access to the store, which a worker lacks */
export async function actAsLeader(worker: DevNode, voter: DevNode): Promise<ActingLeader> {
  const config = loadNodeConfig(join(worker.base, 'config.yaml'));
  const { nodeId, heartbeatMs, service } = config;
  const store = createEtcdStore(storeOptionsOf(voter));
  const admin = adminOf(voter);
  const lease = await store.grantLease(10);
  const membership = createMembership({ store, clock, logger: silent, heartbeatMs });
  const clientPool = new GrpcClientPool({ tls: loadTls(config.tls) });
  const leadership = createLeadership({
    store,
    clock,
    logger: silent,
    nodeId,
    lease: () => lease,
    onLease: () => () => undefined,
    mayCampaign: () => false,
  });
  const raft = createRaft({ admin, leadership, clock });
  const journal = createJournal(store, clock, nodeId, silent);
  const updater = new RollingUpdater({
    membership,
    raft,
    clientPool,
    logger: silent,
    selfNodeId: nodeId,
    journal,
    releases: localReleases(worker.base, async () => 'unasked'),
    clock,
    service,
    heartbeatMs,
    stragglers: 'leave',
  });
  await until(`${nodeId} to be handed the leadership`, () => takeLeadership(store, nodeId, lease.id));
  membership.start();
  leadership.start();
  await until(`${nodeId} to lead`, () => raft.isLeader());
  return {
    updater,
    journal,
    leader: async () => (await raft.leadership()).leader,
    stop: async () => {
      await leadership.resign();
      await Promise.all([leadership.stop(), membership.stop()]);
      await lease.revoke();
      clientPool.closeAll();
      await Promise.all([store.close(), admin.close()]);
    },
  };
}

/** The transaction that a hand-over makes: the leader's key on our lease, and the epoch one higher. */
async function takeLeadership(store: Store, nodeId: string, leaseId: string): Promise<boolean> {
  const [leader, before] = await Promise.all([store.get(keys.leader), store.get(keys.epoch)]);
  if (leader === null || before === null) return false;
  const epoch = Number(before.value) + 1;
  const done = await store.txn(
    [leader, before].map(({ key, modRevision }) => ({ key, modRevision })),
    [
      { put: keys.leader, value: JSON.stringify({ node: nodeId, epoch }), leaseId },
      { put: keys.epoch, value: String(epoch) },
    ],
  );
  return done > 0;
}
