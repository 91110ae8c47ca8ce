/** The directory of a local cluster: checks that `dev up` may use it, creates it and removes it. */
import { existsSync, lstatSync, mkdirSync, readdirSync, rmdirSync, type Stats } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { errno, quietly } from '../../base/files.ts';
import type { Context } from '../../client/context.ts';
import { ClusterError } from '../../errors.ts';
import { removeTree } from '../../release/tree.ts';
import { dropReservations } from '../../supervisor/services/port-reservations.ts';
import { devPaths } from './layout.ts';
import { canonical } from './processes.ts';

/** Throws ClusterError 'usage' if the directory belongs to another user or contains unrelated files. */
export function refuseForeignDirectory(dir: string): void {
  const stat = statOf(dir);
  if (stat === null) return;
  if (!stat.isDirectory()) {
    throw new ClusterError('usage', `${dir} is not a directory`, {
      wanted: 'a new or empty directory',
      next: 'choose another --dir',
    });
  }
  const uid = process.getuid?.();
  if (uid !== undefined && stat.uid !== uid) {
    throw new ClusterError('usage', `${dir} belongs to another user`, {
      seen: `owned by uid ${stat.uid}; running as uid ${uid}`,
      wanted: 'a directory that you own',
      next: 'choose another --dir, or run the command as the owner',
    });
  }
  const { marker, making } = devPaths(dir);
  const names = readdirSync(dir);
  if (names.length === 0 || existsSync(marker) || existsSync(making)) return;
  throw new ClusterError('usage', `${dir} is not empty and is not a local cluster`, {
    seen: names.slice(0, 5).join(', '),
    wanted: 'a new or empty directory, or one created by dev up',
    next: 'choose another --dir',
  });
}

function statOf(dir: string): Stats | null {
  try {
    return lstatSync(dir);
  } catch (error) {
    if (errno(error) === 'ENOENT') return null;
    throw new ClusterError(
      'usage',
      `cannot access ${dir}`,
      { seen: errno(error), next: 'choose another --dir' },
      error,
    );
  }
}

/**
 * Creates the directory if necessary. Returns an undo function that removes its contents and every directory created
 * here. Throws ClusterError 'usage' if the directory may not be used.
 */
export function claimDirectory(dir: string): () => Promise<void> {
  refuseForeignDirectory(dir);
  let made: string | undefined;
  try {
    made = mkdirSync(dir, { recursive: true, mode: 0o700 });
  } catch (error) {
    const next = 'choose a --dir that you can write to';
    throw new ClusterError('usage', `cannot create ${dir}`, { seen: errno(error), next }, error);
  }
  return async () => {
    await emptyCluster(dir);
    // Also remove the parent directories that were created, unless they contain other files by now.
    for (let at = dir; made !== undefined && at.length >= made.length; at = dirname(at)) quietly(() => rmdirSync(at));
  };
}

/** Removes the directory. The markers are removed last, so an interrupted removal can be repeated. */
export async function removeCluster(dir: string, remove = removeTree): Promise<void> {
  await removeParts(dir, remove);
  await remove(dir);
}

async function emptyCluster(dir: string): Promise<void> {
  await removeParts(dir, removeTree);
  const { marker, making } = devPaths(dir);
  for (const path of [marker, making]) await removeTree(path);
}

async function removeParts(dir: string, remove: typeof removeTree): Promise<void> {
  const { marker, making } = devPaths(dir);
  const paths = (await readdir(dir)).map((name) => join(dir, name));
  for (const path of paths) if (path !== marker && path !== making) await remove(path);
  dropReservations(dir);
}

export function devDir(ctx: Pick<Context, 'cwd'>, given: string | undefined): string {
  return canonical(resolve(ctx.cwd, given ?? '.claudecluster-dev'));
}
