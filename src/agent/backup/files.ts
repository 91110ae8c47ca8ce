/**
 * Backups of the store on this node's disk: `data/backups/<id>.db`, or `.db.sealed` if a key is configured. Each has a
 * manifest, which is written last, so a file without a manifest is incomplete.
 */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { z } from 'zod';
import { quietly, readTextOrNull, removeStrayTmp, renameDurable, tmpName } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';

const manifestSchema = z.looseObject({
  id: z.string(),
  /** Increases with every backup in the directory, because the clock may be wrong. Old backups lack it. */
  number: z.int().positive().optional(),
  /** The name of the backup file in the same directory. */
  file: z.string().regex(/^[A-Za-z0-9-]+\.db(\.sealed)?$/),
  clusterId: z.string(),
  /** The node whose etcd member provided the snapshot. */
  nodeId: z.string(),
  /** The store revision. The snapshot may be slightly newer. */
  revision: z.number(),
  at: z.string(),
  why: z.string(),
  /** The build that made it. */
  by: z.looseObject({ buildHash: z.string(), version: z.string() }),
  engine: z.string(),
  /** The size and hash of the file as stored. */
  bytes: z.number(),
  sha256: z.string(),
  sealed: z.boolean(),
});
export type BackupManifest = z.infer<typeof manifestSchema>;

export const backupsDir = (own: string): string => join(nodePaths(own).data, 'backups');

export function makeBackupsDir(own: string): string {
  const dir = backupsDir(own);
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  return dir;
}

/** Returns null if the manifest is missing or unreadable. */
export function readManifest(path: string): BackupManifest | null {
  try {
    return manifestSchema.parse(JSON.parse(readTextOrNull(path) ?? 'null'));
  } catch {
    return null;
  }
}

/** Returns the path of a backup's manifest, also after both were copied elsewhere. */
export const manifestPathOf = (file: string): string =>
  join(dirname(file), basename(file).replace(/\.db(\.sealed)?$/, '.json'));

/** Newest first. */
export function listBackups(own: string): BackupManifest[] {
  const dir = backupsDir(own);
  const names = existsSync(dir) ? readdirSync(dir) : [];
  return names
    .filter((name) => name.endsWith('.json'))
    .flatMap((name) => readManifest(join(dir, name)) ?? [])
    .sort((one, other) => (other.number ?? 0) - (one.number ?? 0) || (one.id < other.id ? 1 : -1));
}

export interface RetentionRules {
  /** The maximum number of backups to keep. */
  keep: number;
  /** Backups older than this, in ms, are removed as newer ones replace them. */
  keepMs: number;
}

/**
 * Removes expired backups and the leftovers of crashes. Age uses the wall clock, because no other clock survives a
 * reboot. A wrong clock makes all earlier backups look old at once, so age alone removes nothing: the number removed,
 * oldest first, stays below the number of recent backups.
 */
export function pruneBackups(own: string, { keep, keepMs }: RetentionRules, nowIso: string): string[] {
  const dir = backupsDir(own);
  const nowMs = Date.parse(nowIso);
  const all = listBackups(own);
  const kept = all.slice(0, Math.max(1, keep));
  const old = kept.filter(({ at }) => nowMs - Date.parse(at) > keepMs);
  const removable = Math.max(0, kept.length - old.length - 1);
  const gone = [...all.slice(kept.length), ...old.slice(Math.max(0, old.length - removable))];
  // Remove the manifest first, so that a crash leaves nothing that looks like a valid backup.
  for (const { id, file } of gone) for (const name of [`${id}.json`, file]) quietly(() => rmSync(join(dir, name)));
  removeStrayTmp(dir);
  return gone.map(({ id }) => id);
}

/**
 * Writes a snapshot with mode 0600. It appears at `path` only when it is complete and on disk; a failure leaves no file.
 * @param check receives the temporary path before the rename, and throws to reject the content
 */
export async function writeSnapshotFile(
  path: string,
  chunks: AsyncIterable<Uint8Array>,
  check?: (partial: string) => Promise<void>,
): Promise<{ bytes: number; sha256: string }> {
  const partial = tmpName(path);
  const hash = createHash('sha256');
  let bytes = 0;
  try {
    const file = await open(partial, 'wx', 0o600);
    try {
      for await (const chunk of chunks) {
        hash.update(chunk);
        bytes += chunk.length;
        await file.writeFile(chunk);
      }
      await file.sync();
    } finally {
      await file.close();
    }
    await check?.(partial);
    renameDurable(partial, path);
  } catch (error) {
    quietly(() => rmSync(partial));
    throw error;
  }
  return { bytes, sha256: hash.digest('hex') };
}
