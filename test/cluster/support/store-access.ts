/** Connects to the cluster's store as one of its voters does, with managed or external etcd. */
import { join } from 'node:path';
import { createEtcdMaintenance } from '../../../src/adapters/etcd/maintenance.ts';
import type { EtcdStoreOptions } from '../../../src/adapters/etcd/store.ts';
import { systemClock as clock } from '../../../src/adapters/system-clock.ts';
import { loadPems } from '../../../src/api/tls.ts';
import { etcdTlsPaths, loadNodeConfig, storeEndpoints, storePrefix, withEtcd } from '../../../src/config/node.ts';
import { externalEtcdAdmin } from '../../../src/daemon/etcd/external.ts';
import type { RaftAdmin } from '../../../src/ports/raft.ts';
import type { DevNode } from '../../support/dev-cluster.ts';

export function storeOptionsOf({ base }: DevNode): EtcdStoreOptions {
  const config = withEtcd(loadNodeConfig(join(base, 'config.yaml')));
  return { endpoints: storeEndpoints(config), tls: loadPems(etcdTlsPaths(config)), clock, ...storePrefix(config) };
}

/** The members of its Raft group, as that voter sees them. */
export function adminOf(voter: DevNode): RaftAdmin {
  const admin = createEtcdMaintenance(storeOptionsOf(voter));
  const { etcd } = loadNodeConfig(join(voter.base, 'config.yaml'));
  return etcd !== undefined && 'endpoints' in etcd ? externalEtcdAdmin(admin, etcd.endpoints) : admin;
}
