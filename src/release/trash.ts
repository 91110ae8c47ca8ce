/**
 * Deletes the trees of services without making anybody wait. A tree moves into `.trash`, beside the services' base
 * directories, and another process empties that. Root's programs use this file, so it uses only Node.js builtins.
 */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { chmodSync, lstatSync, mkdirSync, renameSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { namesIn, orElse, quietly } from '../base/files.ts';

const trashOf = (base: string): string => resolve(base, '..', '.trash');

/**
 * Removes `path`, which is the base directory of a service or lies in it. A missing path is not an error. Throws errno
 * errors.
 */
export async function discard(base: string, path: string): Promise<void> {
  const stats = lstatSync(path, { throwIfNoEntry: false });
  if (stats === undefined) return;
  try {
    mkdirSync(trashOf(base), { recursive: true, mode: 0o700 });
    // Moving a directory writes its entry `..`.
    if (stats.isDirectory()) quietly(() => chmodSync(path, 0o755));
    renameSync(path, join(trashOf(base), randomUUID()));
  } catch {
    // The disk is full, or the base directory is a mount of its own. The tree must lose its name at once all the same.
    const gone = `${resolve(path).replace(/\.gone$/, '')}.gone`;
    if (gone !== resolve(path)) await deleteTrees([gone]).then(() => renameSync(path, gone));
    await deleteTrees([gone]);
  }
}

function trashed(base: string): string[] {
  const names = namesIn(trashOf(base));
  return names.map((name) => join(trashOf(base), name));
}

export const hasTrash = (base: string): boolean => trashed(base).length > 0;

/** Deletes what was discarded, for a process that stays. Never rejects: the next call tries again. */
export const emptyTrash = (base: string): Promise<void> => deleteTrees(trashed(base));

/** GNU's tools follow no link, even in a tree that changes meanwhile or is deeper than a path can be long. */
export async function deleteTrees(paths: string[]): Promise<void> {
  const trees = paths.filter((path) => orElse(() => lstatSync(path), null) !== null);
  const run = (...argv: string[]): Promise<unknown> =>
    new Promise((done) => execFile('nice', argv, { env: { PATH: process.env.PATH } }, done)).catch(() => {});
  if (trees.length === 0) return;
  // Files may be shared with a release, so only directories change their mode. A closed one must open before it is read.
  const open = ['-exec', 'chmod', 'u+rwx', '{}'];
  if (process.getuid?.() !== 0)
    await run('find', ...trees, '-type', 'd', '(', '-perm', '-500', ...open, '+', '-o', ...open, ';', ')');
  await run('rm', '-rf', '--one-file-system', '--', ...trees);
}
