/**
 * The copies of a release that its application may change, in `<base>/writable/<buildHash>` (design/instances.md). A
 * copy lasts as long as its release is on the disk. Root's programs use this file, so it uses only Node.js builtins.
 */
import { execFile } from 'node:child_process';
import { chmodSync, existsSync, lstatSync, mkdirSync, mkdtempSync, readdirSync, renameSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { nodePaths } from '../base/paths.ts';
import { ClusterError } from '../errors.ts';
import { createTreeFinder } from '../release/layers.ts';
import { readSpec } from '../release/service-tree.ts';
import { discard } from '../release/trash.ts';
import { syncDirectory, syncTree } from '../release/tree.ts';

const copiesOf = (base: string): string => join(base, 'writable');
/** It is as deep in the base directory as a release, so the relative links to `data` work in it. */
export const copyOf = (base: string, release: string): string => join(copiesOf(base), release);

/** GNU's tools follow no link, even in a tree that changes meanwhile or is deeper than a path can be long. */
const run = (cwd: string, program: string, ...args: string[]): Promise<unknown> =>
  promisify(execFile)(program, args, { cwd, env: { PATH: process.env.PATH } });

/**
 * Creates the copy of a verified release that has `writable`, unless it exists. It has only those directories, or with
 * 'release' all files, unless an image mounts them. Throws ClusterError 'release-invalid' or 'disk'.
 * @param into the base directory of the copy
 */
export async function ensureCopy(
  base: string,
  release: string,
  scope: 'writable' | 'release',
  into = base,
): Promise<void> {
  const [from, copy] = [join(nodePaths(base).releases, release), copyOf(into, release)];
  const { writable: paths = [], image } = readSpec(from) ?? {};
  if (paths.length === 0 || existsSync(copy)) return;
  const treeWith = createTreeFinder(base, release);
  for (const path of paths) requireDirectory(treeWith(path), path);
  let partial = '';
  try {
    // Neither the daemon nor the service may reach the copies by their own path.
    mkdirSync(copiesOf(into), { recursive: true, mode: 0o700 });
    partial = mkdtempSync(`${copy}.`);
    for (const path of scope === 'release' && !image ? ['.'] : paths) {
      mkdirSync(dirname(join(partial, path)), { recursive: true });
      await run(
        treeWith(path),
        'cp',
        '-RPT',
        '--preserve=timestamps',
        '--reflink=auto',
        '--',
        path,
        join(partial, path),
      );
    }
    await run(partial, 'chmod', '-R', 'u+w', '--', ...paths);
    chmodSync(partial, 0o555);
    await syncTree(partial);
    renameSync(partial, copy);
    await syncDirectory(copiesOf(into));
  } catch (cause) {
    if (partial !== '') await discard(base, partial).catch(() => {});
    // Another process has created it.
    if (existsSync(copy)) return;
    const seen = ((cause as { stderr?: string }).stderr || String(cause)).split('\n')[0]?.slice(0, 300) ?? '';
    const detail = { seen, next: 'free up disk space on the host, then deploy again' };
    throw new ClusterError('disk', 'cannot copy the `writable` directories of the release', detail, cause);
  }
}

/** A link on the way would lead the copy, or the mount, out of the release. */
function requireDirectory(release: string, path: string): void {
  let dir = release;
  for (const part of path.split('/')) {
    dir = join(dir, part);
    if (lstatSync(dir, { throwIfNoEntry: false })?.isDirectory()) continue;
    const next = 'list only directories in `writable`, and no links, then deploy again';
    throw new ClusterError('release-invalid', `${path} in \`writable\` is not a directory of the release`, { next });
  }
}

/** Discards the copies of the releases that are gone. Throws errno errors. */
export async function pruneCopies(base: string): Promise<void> {
  for (const name of existsSync(copiesOf(base)) ? readdirSync(copiesOf(base)) : []) {
    const [release = '', suffix] = name.split('.');
    if (suffix === 'gone' || !existsSync(join(nodePaths(base).releases, release)))
      await discard(base, copyOf(base, name));
  }
}
