/** Builds the dependencies of a backup on this node, for the daemon and the command line. */
import type { SaveDeps } from '../agent/backup/save.ts';
import type { NodeConfig } from '../config/node.ts';
import type { Clock } from '../ports/clock.ts';
import type { ReleaseRef } from '../ports/release-info.ts';
import type { SnapshotSource, Store } from '../ports/store.ts';

export function saveDeps(
  { config, release, clock }: { config: NodeConfig; release: ReleaseRef; clock: Clock },
  { own: store, snapshots: source }: { own: Pick<Store, 'get'>; snapshots: SnapshotSource },
): SaveDeps {
  const { own, nodeId, backup, diskReserveBytes: reserveBytes } = config;
  return { own, nodeId, release, store, source, clock, publicKey: backup.publicKey, reserveBytes, rules: backup };
}
