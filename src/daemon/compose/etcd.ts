/** Assembles a node's etcd: the connections to the store, and the member that a voter runs. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { createEtcdMaintenance } from '../../adapters/etcd/maintenance.ts';
import { createEtcdSnapshots } from '../../adapters/etcd/snapshot.ts';
import { createEtcdStore } from '../../adapters/etcd/store.ts';
import { prepareEtcdStart } from '../../cluster/members/bootstrap.ts';
import { createRaftObserver } from '../../cluster/raft.ts';
import { etcdTlsPaths, storePrefix } from '../../config/node.ts';
import { ClusterError } from '../../errors.ts';
import { isOnTrialOrProbation } from '../../guard/trial/trial-view.ts';
import type { RaftAdmin } from '../../ports/raft.ts';
import type { SnapshotSource, Store } from '../../ports/store.ts';
import { etcdRevokedFile } from '../certificates/etcd-revoked.ts';
import { etcdArgv } from '../etcd/argv.ts';
import { externalEtcdAdmin } from '../etcd/external.ts';
import { createEtcdMember, type EtcdMember } from '../etcd/member.ts';
import { createOlderDataRepair } from '../etcd/older-data.ts';
import { otherMembers } from '../etcd/other-members.ts';
import type { StoreContext } from './context.ts';

/** A heartbeat is retried after this many ms, because a moving Raft leader drops forwarded writes. */
const heartbeatWriteMs = 1_000;

export interface Stores {
  /** For the lease and heartbeats. It uses only the voter's own member, which proves that it accepts writes (P4). */
  own: Store;
  /** For everything else. It prefers the voter's own member and falls back to the others. */
  store: Store;
  admin: RaftAdmin;
  /** Uses the same member as `own`. */
  snapshots: SnapshotSource;
  close(): Promise<unknown>;
}

export function composeStores({ config, managed, etcdTls: tls, clock, boot }: StoreContext): Stores {
  const { etcd } = config;
  const endpoints = 'endpoints' in etcd ? etcd.endpoints : [etcd.client, ...otherMembers(boot.data, etcd.others)];
  const own = createEtcdStore({
    endpoints: managed ? [managed.client] : endpoints,
    tls,
    clock,
    ...storePrefix(config),
    requestTimeoutMs: heartbeatWriteMs,
  });
  const store = managed ? createEtcdStore({ endpoints, tls, clock }) : own;
  const etcdAdmin = createEtcdMaintenance({ endpoints, tls, clock });
  const admin = 'endpoints' in etcd ? externalEtcdAdmin(etcdAdmin, etcd.endpoints) : etcdAdmin;
  const snapshots = createEtcdSnapshots(managed?.client ?? endpoints[0] ?? '', tls);
  const close = (): Promise<unknown> => {
    snapshots.close();
    return Promise.all([admin.close(), store.close(), own.close()]);
  };
  return { own, store, admin, snapshots, close };
}

/** Returns the node's etcd member, or null if it runs none. */
export function composeMember(context: StoreContext, { store, admin }: Stores): EtcdMember | null {
  const { config, managed, boot, paths, clock, logger, spare } = context;
  if (managed === null) return null;
  const { nodeId } = config;
  const repairOlderData = createOlderDataRepair({ nodeId, raft: createRaftObserver(admin, clock), store, clock });
  return createEtcdMember({
    clock,
    logger,
    binary: managed.binary,
    dataDir: boot.etcd,
    pidFile: join(paths.run, 'etcd.pid'),
    logFile: join(paths.log, 'etcd.log'),
    probe: { address: managed.client, tls: context.etcdTls },
    repair(exitReason) {
      spare.makeRoomForStore();
      return repairOlderData(exitReason);
    },
    comparesData: () => !isOnTrialOrProbation(config.base),
    argv: () => {
      const start = prepareEtcdStart(boot, nodeId, managed.peer);
      if (start.kind === 'wait') throw new ClusterError('operator-needed', start.reason, { nodeId, next: start.next });
      const list = etcdRevokedFile(boot.data);
      const revoked = existsSync(list) ? list : undefined;
      return etcdArgv({ name: nodeId, dataDir: boot.etcd, ...managed, tls: etcdTlsPaths(config), revoked, start });
    },
  });
}
