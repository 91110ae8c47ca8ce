/** Restores a snapshot into an etcd data directory: a single-member cluster with ids that no former member knows. */
import { execFile } from 'node:child_process';
import { renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { clearMembers } from '../../agent/backup/database.ts';
import { minorOf, type SnapshotTool, snapshotTool, toolEnv } from '../../agent/backup/snapshot-tool.ts';
import { ClusterError } from '../../errors.ts';
import { appendWrites, type LogEntry } from './wal.ts';

export interface RestoreOptions {
  /** A snapshot, or the database of a member that was stopped. */
  snapshot: string;
  /** Whether the file ends with etcd's hash. A member's database does not. */
  hashed: boolean;
  /** The directory to create. Leftovers of an earlier attempt are removed. */
  dataDir: string;
  /** The member's name, and its host:port for other members. */
  name: string;
  peer: string;
  /** The new cluster token, from which etcd derives the cluster and member ids. */
  token: string;
  /** Writes missing from the snapshot, in order (wal.ts). The new cluster applies them first. */
  later: readonly LogEntry[];
}

/** Enough for two gigabytes on a slow disk, in ms. */
const timeoutMs = 600_000;

/** Returns the arguments, which are the same for etcdutl and etcdctl. Pure. */
export function restoreArgv(
  { snapshot, hashed, name, peer, token }: Omit<RestoreOptions, 'later'>,
  dataDir: string,
): string[] {
  return [
    'snapshot',
    'restore',
    snapshot,
    `--data-dir=${dataDir}`,
    `--name=${name}`,
    `--initial-cluster=${name}=https://${peer}`,
    `--initial-advertise-peer-urls=https://${peer}`,
    `--initial-cluster-token=${token}`,
    ...(hashed ? [] : ['--skip-hash-check']),
  ];
}

/**
 * Finds the tool to restore with. Throws ClusterError 'operator-needed' if none is installed.
 * @param etcd the binary that will run on the restored data
 */
export async function requireSnapshotTool(etcd: { path: string; version: string | null }): Promise<SnapshotTool> {
  const found = await snapshotTool(etcd);
  if (!('none' in found)) return found;
  throw new ClusterError('operator-needed', "etcd's snapshot tool is missing", {
    seen: found.none,
    wanted: `etcdutl or etcdctl for ${etcd.version === null ? 'the etcd that this host runs' : `etcd ${etcd.version}`}`,
    next: `apt-get install etcd-client, or put etcdutl next to ${etcd.path}; then run the same command again`,
  });
}

/** Throws ClusterError 'verify-failed' if etcd's tool rejects the snapshot. */
export async function restoreSnapshot({ tool, version }: SnapshotTool, options: RestoreOptions): Promise<void> {
  const { dataDir, snapshot, later } = options;
  const partial = `${dataDir}.partial`;
  for (const dir of [partial, dataDir]) rmSync(dir, { recursive: true, force: true });
  try {
    await promisify(execFile)(tool, restoreArgv(options, partial), { env: toolEnv(), cwd: '/', timeout: timeoutMs });
    if (minorOf(version) < 3005) clearMembers(join(partial, 'member/snap/db'));
    if (later.length > 0) appendWrites(join(partial, 'member/wal'), later);
    renameSync(partial, dataDir);
  } catch (cause) {
    const { stderr = '', message } = cause as Error & { stderr?: string };
    const seen = `${tool}: ${(stderr.trim().split('\n').at(-1) || message).slice(0, 500)}`;
    throw new ClusterError('verify-failed', `${snapshot} cannot be restored`, { seen }, cause);
  }
}
