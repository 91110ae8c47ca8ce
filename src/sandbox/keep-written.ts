/**
 * Carries out a change from `writable` or an overlay to `data` as the service's user (design/instances.md). Each process
 * of the new release calls it before it starts: one copies, and the others wait. A mark names what the copy adds before
 * it begins, so an interrupted copy and that of a failed trial can both be taken back. Neither is deleted.
 */

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { accessSync, constants, existsSync } from 'node:fs';
import { lstat, mkdir, readdir, readFile, readlink, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { writeJsonAtomic } from '../base/files.ts';
import { tryLock } from '../base/lock.ts';
import { nodePaths } from '../base/paths.ts';
import { readFields } from '../base/strict-fields.ts';
import { ClusterError } from '../errors.ts';
import { readInstalled } from '../guard/trial/trial-view.ts';
import type { Clock } from '../ports/clock.ts';
import { imageRoot, withoutImageRoot } from '../ports/images.ts';
import { readSpec } from '../release/service-tree.ts';
import { createData, dataRoot, vanishedData } from '../services/data.ts';
import { initialDataDir, initialMarksDir } from '../services/initial-data.ts';
import { databaseMarkers } from '../services/overlays/rule.ts';
import { keyOf } from '../services/overlays/store.ts';
import { companions } from '../services/snapshots/sqlite-files.ts';
import { copiedMark, type Move, type MoveOrder, readMoves } from '../services/writable-move.ts';
import { asideDir } from '../services/writable-paths.ts';
import { withoutFileNames } from '../services/written-names.ts';
import type { Image } from './image/enter.ts';

export interface KeepDeps {
  base: string;
  state: string;
  /** The release that is about to start. */
  release: string;
  clock: Pick<Clock, 'sleep' | 'wallIso'>;
  /** Where this process sees the `writable` directories of a release. */
  treeOf(release: string): string;
  /** The directory with this unit's views of overlays. */
  views: string;
  /** Names a process of that release that still runs. */
  findProcess(release: string): string | undefined;
  log(line: string): void;
  signal?: AbortSignal;
}

/** The places of one move. */
interface Places {
  /** As in the manifest, and below the root of the data. */
  name: string;
  path: string;
  /** The directory of `writable`, or the overlay, that has `source`. */
  top: string;
  source: string;
  /** For an overlay: the same directory in its image. It has written nothing while both are equal. */
  unwritten?: string;
  target: string;
  /** What the release puts into a new directory. */
  initial: string;
  mark: string;
  /** Where the target waits while a job has the source in its place. */
  parked: string;
}

/** 'all': the directory had no data. Otherwise the entries that it lacked. */
type Added = 'all' | string[];

const pollMs = 100;
const argumentsMax = 200;

/**
 * Copies what the previous release has under `writable` into `data`, once its processes have ended. Call it after
 * `createData`. Throws ClusterError 'disk', and the reason of the signal.
 */
export async function keepWritten(deps: KeepDeps): Promise<void> {
  const { base, state, release } = deps;
  const { order } = readMoves(base, release) ?? {};
  if (order === undefined || readInstalled(base) !== release) return;
  if (findDue(deps) === null && existsSync(copiedMark(state, order))) return;
  await waitForEnd(deps, order.from);
  await withLock(deps, async () => {
    const all = findDue(deps)?.all ?? [];
    // Several overlays may fill one directory, so no copy begins before all earlier ones are out of the way.
    for (const places of all) await undoEarlier(deps, order, places);
    for (const places of all) await copy(deps, order, places);
    completeData(deps);
    await writeFile(copiedMark(state, order), '');
  });
}

export interface Loan {
  /** See `Image.lent`. */
  lent: NonNullable<Image['lent']>;
  /** Call it when the job has ended. */
  takeBack(): Promise<void>;
}

/**
 * A `releaseCommand` runs while the previous release still serves, and must migrate the files that the copy takes later.
 * So it gets those files in place of a new data directory: a directory through a link, and an image through a mount.
 * Throws like `keepWritten`.
 */
export async function lendWritten(deps: KeepDeps, { isImage }: { isImage: boolean }): Promise<Loan> {
  const due = findDue(deps);
  if (due === null || readInstalled(deps.base) !== due.order.from) {
    await keepWritten(deps);
    return { lent: [], takeBack: async () => {} };
  }
  const loan: Loan = {
    lent: [],
    async takeBack() {
      for (const places of due.all) await unlend(places);
    },
  };
  await withLock(deps, async () => {
    for (const places of due.all) {
      const { source, target, path } = places;
      await undoEarlier(deps, due.order, places);
      if (loan.lent.some((lent) => lent.path === path)) continue;
      if (!(await hasSource(places)) || !(await isUnused(target, places.initial))) continue;
      loan.lent.push({ source, path });
      if (isImage) continue;
      await rename(target, places.parked);
      await symlink(source, target);
    }
    completeData(deps);
  }).catch((thrown: unknown) => loan.takeBack().then(() => Promise.reject(thrown)));
  return loan;
}

function findDue(deps: KeepDeps): { order: MoveOrder; all: Places[] } | null {
  const found = readMoves(deps.base, deps.release);
  if (found === null) return null;
  const { order, moves } = found;
  const all = moves
    .map((move) => placesOf(deps, order, move))
    .filter(({ mark }) => readFields(mark).finished !== order.attempt);
  return all.length === 0 ? null : { order, all };
}

function placesOf({ base, state, release, treeOf, views }: KeepDeps, { from }: MoveOrder, move: Move): Places {
  const path = join(move.data, move.belowData);
  const own = join(dataRoot(state), initialMarksDir, path.replaceAll('/', ':'));
  const { overlay } = move;
  const top = overlay === undefined ? join(treeOf(from), move.writable) : join(views, overlay);
  const image = overlay && join(nodePaths(base).releases, keyOf(overlay)?.release ?? '', imageRoot);
  const source = overlay && `-${overlay}-${createHash('sha256').update(move.belowWritable).digest('hex').slice(0, 8)}`;
  return {
    name: withoutImageRoot(path),
    path,
    top,
    source: join(top, move.belowWritable),
    ...(image && { unwritten: join(image, move.belowWritable) }),
    target: join(dataRoot(state), path),
    initial: join(nodePaths(base).releases, release, initialDataDir, path),
    mark: join(own, `moved${source ?? ''}.json`),
    parked: join(own, 'parked'),
  };
}

/** Restores the subdirectories and the access rules that every start provides. */
function completeData({ base, state, release }: KeepDeps): void {
  const dir = join(nodePaths(base).releases, release);
  const spec = readSpec(dir) ?? {};
  createData(state, spec, dir, vanishedData(base, state, spec));
}

async function waitForEnd({ findProcess, clock, log, signal }: KeepDeps, from: string): Promise<void> {
  let named = '';
  for (let running = findProcess(from); running !== undefined; running = findProcess(from)) {
    if (running !== named) log(`claudecluster: waiting for ${running} of the previous release, to copy its files`);
    named = running;
    await clock.sleep(pollMs, signal);
    signal?.throwIfAborted();
  }
}

async function withLock({ state, clock, signal }: KeepDeps, work: () => Promise<void>): Promise<void> {
  try {
    for (; ; await clock.sleep(pollMs, signal)) {
      signal?.throwIfAborted();
      const lock = tryLock(join(dataRoot(state), initialMarksDir, 'move.lock'), 'a copy into data');
      if (lock.held) return await work().finally(lock.release);
    }
  } catch (cause) {
    signal?.throwIfAborted();
    const seen = ((cause as { stderr?: string }).stderr || String(cause)).split('\n')[0] ?? '';
    const next = 'the previous release still has them. Correct that, then deploy again';
    throw new ClusterError(
      'disk',
      `cannot move the previous release's files to \`data\`: ${withoutFileNames(seen).slice(0, 300)}`,
      { next },
      cause,
    );
  }
}

const run = ({ signal }: Pick<KeepDeps, 'signal'>, cwd: string, program: string, ...args: string[]): Promise<unknown> =>
  promisify(execFile)(program, args, { cwd, env: { PATH: '/usr/bin:/bin' }, ...(signal && { signal }) });

const copyFlags = ['-RP', '--preserve=mode,timestamps,links', '--reflink=auto'];

async function copy(deps: KeepDeps, order: MoveOrder, places: Places): Promise<void> {
  const { source, target, initial, mark } = places;
  const added = await planCopy(deps, places);
  writeJsonAtomic(mark, { series: order.series, added });
  if (added === 'all') {
    if (existsSync(initial)) await run(deps, target, 'find', '.', '!', '-type', 'd', '-delete');
    await run(deps, target, 'cp', ...copyFlags, '-T', '--', `${source}/.`, '.').catch(async (thrown: unknown) => {
      // A partial copy must not leave the rollback target a full disk.
      await run({}, target, 'find', '.', '-mindepth', '1', '-delete').catch(() => {});
      throw thrown;
    });
  } else {
    await copyEntries(deps, places, added).catch(async (thrown: unknown) => {
      for (const path of added) await rm(join(target, path), { recursive: true, force: true }).catch(() => {});
      throw thrown;
    });
  }
  await run(deps, target, 'sync', '--file-system', '.');
  writeJsonAtomic(mark, { series: order.series, added, finished: order.attempt });
}

async function copyEntries(deps: KeepDeps, { source, target }: Places, paths: string[]): Promise<void> {
  for (let at = 0; at < paths.length; at += argumentsMax)
    await run(deps, source, 'cp', ...copyFlags, '--parents', '-t', target, '--', ...paths.slice(at, at + argumentsMax));
}

/** A file that existing data keeps out would be deleted with its release, so the whole source gets a copy aside. */
async function planCopy(deps: KeepDeps, places: Places): Promise<Added> {
  const { source, target, initial, name } = places;
  if (!(await hasSource(places)) || (await isUnused(source))) return [];
  if (await isUnused(target, initial)) return 'all';
  const { added, refused } = await compare(places, '');
  if (refused.length === 0) return added;
  const aside = await createAside(deps, places, 'writable');
  await run(deps, aside, 'cp', ...copyFlags, '-T', '--', `${source}/.`, '.').catch(async (thrown: unknown) => {
    await rm(aside, { recursive: true, force: true }).catch(() => {});
    throw thrown;
  });
  await run(deps, aside, 'sync', '--file-system', '.');
  const more = refused.length > 1 ? ` and ${refused.length - 1} more` : '';
  deps.log(
    `claudecluster: kept the existing data in ${name}/${refused[0]}${more}. The previous release's files are in ${aside}`,
  );
  return added;
}

/** Without its mount, the directory would show the read-only files that the release came with. */
async function hasSource({ top, source, unwritten }: Places): Promise<boolean> {
  accessSync(top, constants.W_OK);
  if (!(await statOf(source))?.isDirectory()) return false;
  return unwritten === undefined || !(await isUnused(source, unwritten));
}

const statOf = (path: string) => lstat(path).catch(() => null);

/** Whether a tree has only directories, and files that the tree `initial` has too. */
async function isUnused(dir: string, initial?: string): Promise<boolean> {
  for (const entry of await readdir(dir, { withFileTypes: true })) {
    const [path, original] = [join(dir, entry.name), initial && join(initial, entry.name)];
    if (entry.isDirectory()) {
      if (!(await isUnused(path, original))) return false;
    } else if (original === undefined || !(await isSame(path, original, decodeURIComponent))) return false;
  }
  return true;
}

const comparedBytesMax = 1 << 20;

/** @param decode reads the target of a link in `other` */
async function isSame(path: string, other: string, decode = (target: string): string => target): Promise<boolean> {
  const [one, two] = [await statOf(path), await statOf(other)];
  if (one?.isSymbolicLink() && two?.isSymbolicLink()) return (await readlink(path)) === decode(await readlink(other));
  if (!one?.isFile() || !two?.isFile() || one.size !== two.size) return false;
  if (one.size <= comparedBytesMax) return (await readFile(path)).equals(await readFile(other));
  return run({}, '/', 'cmp', '-s', '--', path, other).then(
    () => true,
    () => false,
  );
}

/** Sorts the entries of the source into those that the target lacks, and those that existing data keeps out. */
async function compare(places: Places, dir: string): Promise<{ added: string[]; refused: string[] }> {
  const [from, to] = [join(places.source, dir), join(places.target, dir)];
  const present = new Set(await readdir(to));
  const isDatabase = databaseMarkers.some((name) => present.has(name));
  const [added, refused]: [string[][], string[][]] = [[], []];
  for (const entry of await readdir(from, { withFileTypes: true })) {
    const { name } = entry;
    const path = join(dir, name);
    if (!present.has(name)) {
      const database = name.replace(/-(wal|shm|journal)$/, '');
      const meetsOther = [database, ...companions.map((end) => database + end)].some((one) => present.has(one));
      (isDatabase || meetsOther ? refused : added).push([path]);
    } else if (entry.isDirectory() && !isDatabase && (await statOf(join(to, name)))?.isDirectory()) {
      const inner = await compare(places, path);
      added.push(inner.added);
      refused.push(inner.refused);
    } else if (!(await isSame(join(from, name), join(to, name)))) refused.push([path]);
  }
  return { added: added.flat(), refused: refused.flat() };
}

/** The previous release has run on since an earlier attempt, so that copy is out of date. */
async function undoEarlier(deps: KeepDeps, { series }: MoveOrder, places: Places): Promise<void> {
  const { target, mark, name } = places;
  await mkdir(dirname(mark), { recursive: true });
  await unlend(places);
  await mkdir(target, { recursive: true });
  const earlier = readFields(mark);
  const listed = Array.isArray(earlier.added) ? earlier.added.map(String) : [];
  if (earlier.series !== series || (earlier.added !== 'all' && listed.length === 0)) return;
  if (!(await isUnused(target, places.initial))) {
    const aside = await createAside(deps, places, 'attempt');
    if (earlier.added === 'all')
      await run(deps, target, 'find', '.', '-mindepth', '1', '-maxdepth', '1', '-exec', 'mv', '-t', aside, '{}', '+');
    for (const path of listed.flatMap((one) => [one, ...companions.map((end) => one + end)])) {
      if ((await statOf(join(target, path))) === null) continue;
      await mkdir(dirname(join(aside, path)), { recursive: true });
      await rename(join(target, path), join(aside, path)).catch(() =>
        run(deps, target, 'mv', '-T', '--', path, join(aside, path)),
      );
    }
    await run(deps, target, 'sync', '--file-system', '.', aside);
    deps.log(`claudecluster: the copy of ${name} from an earlier attempt is out of date, and is now in ${aside}`);
  }
  writeJsonAtomic(mark, {});
}

async function createAside({ state, clock }: KeepDeps, { path }: Places, what: string): Promise<string> {
  const name = `${clock.wallIso().replace(/[-:]/g, '')}-${what}`;
  const aside = join(dataRoot(state), asideDir, name, withoutImageRoot(path));
  await mkdir(aside, { recursive: true });
  return aside;
}

/** It also repairs what a job that was killed has left. */
async function unlend({ target, parked }: Places): Promise<void> {
  if ((await statOf(parked)) === null) return;
  if ((await statOf(target))?.isSymbolicLink()) await rm(target);
  // The parked directory has no data, so one that a start has created meanwhile is as good.
  await rename(parked, target).catch(() => rm(parked, { recursive: true }));
}
