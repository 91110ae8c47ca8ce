/**
 * The state directories that lie aside, each in `<store>/<id>/state`: a restored one before its swap, and the replaced
 * one after it. The swap is one system call, so a power cut needs no repair. The file `restored` has the inode of the
 * restored directory, which shows on which side it is. After other swaps, the service's present data takes that role.
 */

import { execFile } from 'node:child_process';
import { existsSync, lstatSync, mkdirSync, readlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { makeDir, namesIn, orElse, readTextOrNull, renameDurable, writeTextAtomic } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { partialCopyId } from '../../ports/moves.ts';
import type { AsideOrder } from '../../ports/snapshots.ts';
import { readSpec } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { enginesIn, keepDatabases } from '../../services/databases.ts';
import {
  describeLink,
  findLinkedData,
  isDangling,
  mountsIn,
  requireNoMount,
  volumeAdvice,
} from '../../services/volumes.ts';
import { releaseOfData } from '../service/data/unstarted.ts';
import { addOtherFiles, dropOtherFiles, readOnlyDatabases, requirePlainPaths } from './other-files.ts';
import type { ConductorDeps } from './ports.ts';

/** Node.js lacks renameat2, and every Debian and Ubuntu has perl-base. -100 is AT_FDCWD, and 2 is RENAME_EXCHANGE. */
const exchangeScript =
  'my ($call, $one, $two) = @ARGV; syscall($call + 0, -100, $one, -100, $two, 2) == 0 or die "$!\\n"';
const renameat2: Record<string, number> = { x64: 316, arm64: 276 };

export const runProgram = (program: string, ...args: string[]): Promise<unknown> =>
  promisify(execFile)(program, args, { env: { PATH: process.env.PATH } });

export const inodeOf = (dir: string): string => String(lstatSync(dir, { bigint: true }).ino);

async function exchange(one: string, two: string): Promise<void> {
  try {
    await runProgram('perl', '-e', exchangeScript, String(renameat2[process.arch] ?? -1), one, two);
  } catch (cause) {
    const seen = (cause as { stderr?: string }).stderr?.trim() || 'perl did not run';
    const next = 'it needs perl, and both directories in one mount of a local file system such as ext4, XFS or Btrfs';
    throw new ClusterError('disk', `cannot exchange ${one} and ${two}`, { seen, next }, cause);
  }
}

export const createState = ({ state }: ConductorDeps): unknown => mkdirSync(state, { recursive: true, mode: 0o700 });

/** A mount would leave with the replaced data, and the next boot would mount it over the restored data. */
function requireNoMountToSwap({ state }: ConductorDeps): void {
  const [mount] = mountsIn(state);
  if (mount === undefined) return;
  const message = `${JSON.stringify(mount)} is a mount, which a restore or an undo would take away from the service`;
  throw new ClusterError('disk', message, { next: `unmount it, or ${volumeAdvice}` });
}

/** Throws ClusterError 'disk' if the service would lose a volume by getting the state directory `incoming`. */
export async function requireVolumesStay(deps: ConductorDeps, incoming: string): Promise<void> {
  const { base, state } = deps;
  requireNoMountToSwap(deps);
  const links = await findLinkedData(deps, readSpec(releasePath(base, releaseOfData(base).release)) ?? {});
  const textOf = (top: string, path: string): string | null => orElse(() => readlinkSync(join(top, path)), null);
  // A restore is the remedy for a target that is gone.
  const lost = links.find((link) => !isDangling(link) && textOf(state, link.path) !== textOf(incoming, link.path));
  if (lost === undefined) return;
  const message = `${describeLink(state, lost)}, which a restore or an undo would take away from the service`;
  throw new ClusterError('disk', message, { next: `delete the link, or ${volumeAdvice}` });
}

/** With `databases`, the swap exchanges only those paths, and the service keeps its other links. */
async function requireSwappable(deps: ConductorDeps, aside: string, databases: string[] | null): Promise<void> {
  if (databases === null) return requireVolumesStay(deps, aside);
  requireNoMountToSwap(deps);
  requirePlainPaths(deps.state, databases);
}

/** Finds out, before the download and the stop of the service, whether a swap can work. Throws ClusterError 'disk'. */
export async function rehearseSwap(deps: ConductorDeps, work: string): Promise<void> {
  const { state, store } = deps;
  requireNoMountToSwap(deps);
  if (existsSync(state) && (!lstatSync(state).isDirectory() || lstatSync(state).dev !== lstatSync(store).dev)) {
    const next = `keep it a plain directory on the file system of ${store}`;
    throw new ClusterError('disk', `${state} is a link or a mount of its own, so a restore cannot swap it`, { next });
  }
  const [one, two] = [join(work, 'one'), join(work, 'two')];
  for (const dir of [one, two]) makeDir(dir);
  await exchange(one, two);
}

/** The directory gets its name only when all its files are on the disk. Throws errno errors. */
export async function putAside(deps: ConductorDeps, id: string, unpacked: string, work: string): Promise<void> {
  const partial = join(work, 'aside');
  makeDir(partial);
  deps.disk.rename(unpacked, join(partial, 'state'));
  await runProgram('sync', '--file-system', partial);
  nameAside(deps, partial, id);
}

/** Offers `dir`, whose `state/` is on the disk, to a swap. Throws errno errors. */
export function nameAside({ store, disk }: ConductorDeps, dir: string, id: string): void {
  writeTextAtomic(join(dir, 'restored'), inodeOf(join(dir, 'state')), disk);
  renameDurable(dir, join(store, id), disk);
}

/**
 * Gives the service the restored or the replaced data, and returns where the other lies, or null if that is empty.
 * `beforeExchange` runs unless the service has that data already. Throws ClusterError and errno errors.
 */
export async function swap(
  deps: ConductorDeps,
  { aside: id, to, asItIs }: AsideOrder & { does: 'swap' },
  { isDown, beforeExchange }: { isDown: boolean; beforeExchange(): Promise<void> },
): Promise<string | null> {
  const { service, state, store, disk } = deps;
  const aside = join(store, id, 'state');
  let restored = readTextOrNull(join(store, id, 'restored'));
  const next = `restore a snapshot: claudecluster snapshots list ${service}`;
  if (restored === null || id === partialCopyId || !existsSync(aside))
    throw new ClusterError('not-found', `the ${to} data of ${service} is no longer in ${aside}`, { next });
  createState(deps);
  if (asItIs || ![state, aside].map(inodeOf).includes(restored)) {
    restored = inodeOf(state);
    writeTextAtomic(join(store, id, 'restored'), restored, disk);
  }
  const databases = readOnlyDatabases(join(store, id));
  const exchanges = (inodeOf(state) === restored) !== (to === 'restored');
  // An undo asks for the data that the service has while it still runs, so it is refused before the stop.
  if (exchanges || (!isDown && to === 'restored')) await requireSwappable(deps, aside, databases);
  if (exchanges) {
    if (!isDown) throw new ClusterError('refused', `${service} is not stopped on this host`);
    await beforeExchange();
    keepDatabases(enginesIn(aside), deps);
    if (databases !== null) {
      await addOtherFiles(deps, aside, databases);
      await runProgram('sync', '--file-system', aside);
    }
    await exchange(state, aside);
  }
  // An earlier attempt may have ended before this.
  for (const dir of [state, aside]) disk.fsyncDir(dirname(dir));
  if (databases !== null) await dropOtherFiles(aside, databases);
  return namesIn(aside).length === 0 ? null : aside;
}

/** It loses its name first, so that no swap finds a part of it. The caller deletes `work`. Throws ClusterError and errno errors. */
export function discardAside({ store, disk }: ConductorDeps, id: string, work: string): void {
  // A restore of 0.8.0 has taken mounts along.
  requireNoMount(join(store, id));
  if (existsSync(join(store, id))) renameDurable(join(store, id), work, disk);
}
