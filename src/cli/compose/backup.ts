/** Runs `claudecluster backup` on this host as the daemon's user, because the daemon must own the files. */

import type { BackupManifest } from '../../agent/backup/files.ts';
import { saveBackup } from '../../agent/backup/save.ts';
import type { Context } from '../../client/context.ts';
import { ownVersion } from '../../client/own-version.ts';
import { recordBackup } from '../../cluster/backups.ts';
import { etcdTlsPaths, isInstalled, loadNodeConfig, type NodeConfig, withEtcd } from '../../config/node.ts';
import { saveDeps } from '../../daemon/backup.ts';
import { externalEtcdRefusal } from '../../daemon/etcd/external.ts';
import type { ClusterError } from '../../errors.ts';
import { becomeDaemonUser } from './node-command-deps.ts';

const timeoutMs = 600_000;

/**
 * Loads the node's configuration and, on an installed host, switches to the daemon's user. Throws ClusterError
 * 'config'.
 */
export async function ownNode(configFile: string): Promise<NodeConfig> {
  const config = loadNodeConfig(configFile);
  if (isInstalled(config)) await becomeDaemonUser();
  return config;
}

const noBackup = (): ClusterError =>
  externalEtcdRefusal('claudecluster does not back it up', 'run `etcdctl snapshot save FILE` against that etcd');

/** Throws ClusterError like `saveBackup`, and 'config' or 'refused' on a node without its own etcd member. */
export async function saveHere(configFile: string, ctx: Pick<Context, 'clock' | 'bundle'>): Promise<BackupManifest> {
  const config = withEtcd(await ownNode(configFile));
  const { etcd } = config;
  if ('endpoints' in etcd) throw noBackup();
  const { clock } = ctx;
  const [{ createEtcdStore }, { createEtcdSnapshots }, { loadTls }, version] = await Promise.all([
    import('../../adapters/etcd/store.ts'),
    import('../../adapters/etcd/snapshot.ts'),
    import('../../api/tls.ts'),
    ownVersion(ctx.bundle),
  ]);
  const member = etcd.client;
  const tls = loadTls(etcdTlsPaths(config));
  const own = createEtcdStore({ endpoints: [member], tls, clock });
  const snapshots = createEtcdSnapshots(member, tls);
  const release = version ?? { buildHash: '', version: 'source', gitCommit: '' };
  try {
    const made = await saveBackup(saveDeps({ config, release, clock }, { own, snapshots }), 'by hand', timeoutMs);
    const { id, nodeId, at, revision } = made;
    await recordBackup(own, { id, nodeId, at, revision });
    return made;
  } finally {
    snapshots.close();
    await own.close();
  }
}
