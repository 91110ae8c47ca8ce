/** Saves a snapshot of the store from this node's etcd member. It is listed as a backup only once it is durable. */
import { join } from 'node:path';
import { writeJsonAtomic } from '../../base/files.ts';
import { sealChunks } from '../../base/sealed.ts';
import { keys } from '../../base/store-keys.ts';
import { readPemFile } from '../../base/user-text.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { SnapshotSource, Store } from '../../ports/store.ts';
import { readDiskSpace } from '../../release/disk-space.ts';
import {
  type BackupManifest,
  listBackups,
  makeBackupsDir,
  pruneBackups,
  type RetentionRules,
  writeSnapshotFile,
} from './files.ts';

export interface SaveDeps {
  /** The directory that the daemon writes to. */
  own: string;
  nodeId: string;
  /** The release that creates the backup. */
  release: ReleaseRef;
  /** Uses the same etcd member as `source`, so a linearizable read proves that the member has all earlier writes. */
  store: Pick<Store, 'get'>;
  source: SnapshotSource;
  clock: Pick<Clock, 'wallIso' | 'randomId'>;
  /** A P-256 key in PEM, or the path of one. Without it the backup is not encrypted. */
  publicKey?: string | undefined;
  /** Bytes of the disk that stay free. Default: as for releases. */
  reserveBytes?: number | undefined;
  rules: RetentionRules;
}

/**
 * @param why the reason, shown in the list of backups
 * @param timeoutMs the time limit for the snapshot
 * @throws ClusterError 'unavailable', 'disk', or 'config' for an unusable key
 */
export async function saveBackup(deps: SaveDeps, why: string, timeoutMs: number): Promise<BackupManifest> {
  const { own, nodeId, clock, release, source, reserveBytes, rules } = deps;
  const publicKey = deps.publicKey === undefined ? undefined : readKey(deps.publicKey);
  const cluster = await deps.store.get(keys.cluster);
  const { chunks, revision, engine, bytes: about } = await source.open(timeoutMs);
  const at = clock.wallIso();
  const id = `${at.replace(/[-:]|\.\d+/g, '')}-${clock.randomId(2)}`;
  const file = publicKey === undefined ? `${id}.db` : `${id}.db.sealed`;
  try {
    const dir = makeBackupsDir(own);
    await requireBackupSpace(own, about, reserveBytes);
    const written = await writeSnapshotFile(
      join(dir, file),
      publicKey === undefined ? chunks : seal(chunks, publicKey),
    );
    const by = { buildHash: release.buildHash, version: release.version };
    const origin = { clusterId: clusterIdOf(cluster?.value), nodeId, revision, engine };
    const number = 1 + Math.max(0, ...listBackups(own).map((one) => one.number ?? 0));
    const manifest = { id, number, file, ...origin, at, why, by, ...written, sealed: publicKey !== undefined };
    writeJsonAtomic(join(dir, `${id}.json`), manifest);
    pruneBackups(own, rules, at);
    return manifest;
  } catch (thrown) {
    if (thrown instanceof ClusterError) throw thrown;
    const next = 'free up disk space on this node, or check its disk';
    const seen = asClusterError(thrown).message;
    throw new ClusterError('disk', 'the backup cannot be written', { nodeId, seen, next }, thrown);
  }
}

/** Parses the value that bootstrap writes. Returns '' if the store has none. */
function clusterIdOf(value = '{}'): string {
  const { clusterId = '' } = JSON.parse(value) as { clusterId?: string };
  return clusterId;
}

function readKey(given: string): string {
  if (given.includes('-----BEGIN')) return given;
  try {
    return readPemFile(given);
  } catch (cause) {
    throw badKey(cause);
  }
}

function seal(chunks: AsyncIterable<Uint8Array>, publicKey: string): AsyncIterable<Uint8Array> {
  try {
    return sealChunks(chunks, publicKey);
  } catch (cause) {
    throw badKey(cause);
  }
}

/** An unusable key fails the backup. There is no fallback to plaintext. */
function badKey(cause: unknown): ClusterError {
  const seen = asClusterError(cause).message;
  const next = 'to create a key, see docs/operating/backups.md';
  return new ClusterError(
    'config',
    'backup.publicKey cannot be used',
    { seen, wanted: 'a public P-256 key', next },
    cause,
  );
}

/** A backup must not use the disk space that the store needs to keep running. */
async function requireBackupSpace(own: string, bytes: number, reserve: number | undefined): Promise<void> {
  const { freeBytes, reserveBytes } = await readDiskSpace(own, reserve);
  if (freeBytes - bytes >= reserveBytes) return;
  throw new ClusterError('disk', 'not enough disk space for a backup', {
    seen: `${freeBytes} bytes free`,
    wanted: `${bytes} bytes for the backup, plus a reserve of ${reserveBytes} bytes (diskReserveBytes)`,
    next: 'free up disk space on this node, or lower backup.keep to keep fewer backups',
  });
}
