import { createEtcdMaintenance } from '../../adapters/etcd/maintenance.ts';
import { createEtcdSnapshots } from '../../adapters/etcd/snapshot.ts';
import { createEtcdStore } from '../../adapters/etcd/store.ts';
import { storePrefix } from '../../config/node.ts';
import type { RaftAdmin } from '../../ports/raft.ts';
import type { SnapshotSource, Store } from '../../ports/store.ts';
import { externalEtcdAdmin } from '../etcd/external.ts';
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
