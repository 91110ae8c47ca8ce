/**
 * Runs `claudecluster store compact` with the voter's etcd certificates, because a full store accepts no operator
 * requests.
 */
import { createEtcdMaintenance } from '../../adapters/etcd/maintenance.ts';
import { createEtcdStore } from '../../adapters/etcd/store.ts';
import { loadTls } from '../../api/tls.ts';
import { nodePaths } from '../../base/paths.ts';
import { keys } from '../../base/store-keys.ts';
import type { Context } from '../../client/context.ts';
import { type Compacted, compactStore } from '../../cluster/compact-store.ts';
import { readVoterHold } from '../../cluster/voter-hold.ts';
import { etcdTlsPaths, withEtcd } from '../../config/node.ts';
import { externalEtcdRefusal } from '../../daemon/etcd/external.ts';
import { otherMembers } from '../../daemon/etcd/other-members.ts';
import { ownNode } from './backup.ts';

/** Throws ClusterError like `compactStore`, and 'config' or 'refused' on a node without its own etcd member. */
export async function compactHere(configFile: string, { clock, stderr }: Context): Promise<Compacted> {
  const config = withEtcd(await ownNode(configFile));
  const { etcd, own } = config;
  if ('endpoints' in etcd) {
    throw externalEtcdRefusal(
      'claudecluster does not compact it',
      'run etcdctl compact, defrag and alarm disarm against that etcd',
    );
  }
  const tls = loadTls(etcdTlsPaths(config));
  const others = otherMembers(nodePaths(own).data, etcd.others).filter((one) => one !== etcd.client);
  const endpoints = [etcd.client, ...others];
  const admin = createEtcdMaintenance({ endpoints, tls, clock });
  const store = createEtcdStore({ endpoints, tls, clock });
  const busy = async (): Promise<string> => {
    if ((await store.get(keys.update)) !== null) return 'an update is running';
    const held = await readVoterHold(store);
    return held === null ? '' : `${held.nodeId} has the voter hold: it is out of service, joining or leaving`;
  };
  try {
    return await compactStore({ admin, clock, busy, report: async (text) => stderr.write(`${text}\n`) });
  } finally {
    await Promise.all([store.close(), admin.close()]);
  }
}
