/**
 * The guard's record of a change from `writable` or an overlay to `data` (design/instances.md). It names the release
 * whose files the service's user must copy, which ../sandbox/keep-written.ts does. It uses only Node.js builtins.
 */
import { lstatSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { type Disk, orElse, quietly, removeDurable, writeJsonAtomic } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { isRecord, readFields } from '../base/strict-fields.ts';
import type { Clock } from '../ports/clock.ts';
import { imageSettingsOf, placeOf } from '../release/image-settings.ts';
import { readStoredSpec } from '../release/service-tree.ts';
import { dataRoot } from './data.ts';
import { initialMarksDir } from './initial-data.ts';
import { findOverlayMoves, type OverlayMove } from './overlays/moves.ts';
import { findSharedPaths, nameInManifest, type SharedPath, type WrittenPaths } from './writable-paths.ts';

export interface MoveOrder {
  /** The release with `writable`. */
  from: string;
  updateId: string;
  /** Each trial gets a new one, and so a fresh copy. */
  attempt: string;
  /** It stays the same until a deployment has succeeded. Until then, the next attempt replaces the copy. */
  series: string;
  /** Only root can list overlays, so the order names those from which the release `to` copies. */
  overlays?: { to: string; moves: OverlayMove[] };
}

/**
 * `writable` is a directory of the release `from`, and `data` is a path of the other release's spec. With `overlay`,
 * `writable` is '', which stands for the top of that overlay.
 */
export type Move = SharedPath & { overlay?: string };

/** What the paths of one field are in the release's spec, by their names in the manifest. */
type Listed = WrittenPaths & { stored: Map<string, string> };

const orderFile = (base: string): string => join(nodePaths(base).data, 'writable-move.json');
/** Names the attempt whose copy has ended. The watcher writes it, so it is no part of the order. */
const movedFile = (base: string): string => join(nodePaths(base).data, 'writable-moved.json');

/** The service's user creates this empty file when all paths are copied. */
export const copiedMark = (state: string, { attempt }: MoveOrder): string =>
  join(dataRoot(state), initialMarksDir, `copied-${attempt}`);

/** For `writable`, `stored` has the directories in the release. A release that cannot be read lists nothing. */
export function readListed(base: string, release: string, field: 'writable' | 'data'): Listed {
  const read = (): Listed => {
    const dir = join(nodePaths(base).releases, release);
    const spec = readStoredSpec(dir);
    if (spec === null) return { paths: [], stored: new Map() };
    const paths = spec[field] ?? [];
    const image = paths.length > 0 ? imageSettingsOf(spec, dir) : undefined;
    const stored = new Map(
      paths.map((path) => [
        nameInManifest(spec, field, path),
        image && field === 'writable' ? placeOf(image, path) : path,
      ]),
    );
    return { paths: [...stored.keys()], workdir: image?.workdir, stored };
  };
  return orElse(read, { paths: [], stored: new Map() });
}

function movesBetween(base: string, from: string, to: string): Move[] {
  const before = readListed(base, from, 'writable');
  if (before.paths.length === 0) return [];
  const after = readListed(base, to, 'data');
  return findSharedPaths(before, after).map((shared) => ({
    ...shared,
    writable: before.stored.get(shared.writable) ?? '',
    data: after.stored.get(shared.data) ?? '',
  }));
}

function movesOf(base: string, { from, overlays }: Pick<MoveOrder, 'from' | 'overlays'>, to: string): Move[] {
  const ofOverlays = (overlays?.to === to ? overlays.moves : []).map(({ overlay, path, place }) => ({
    overlay,
    writable: '',
    belowWritable: place.slice(1),
    data: path,
    belowData: '',
  }));
  return [...movesBetween(base, from, to), ...ofOverlays];
}

function readOrder(base: string): (MoveOrder & { hasSucceeded: boolean }) | null {
  const { from, updateId, attempt, series, hasSucceeded, overlays } = readFields(orderFile(base));
  if (!isBuildHash(from) || typeof updateId !== 'string') return null;
  if (typeof attempt !== 'string' || typeof series !== 'string') return null;
  const order = { from, updateId, attempt, series, hasSucceeded: hasSucceeded === true };
  return isRecord(overlays) ? { ...order, overlays: overlays as NonNullable<MoveOrder['overlays']> } : order;
}

function readOpenOrder(base: string): MoveOrder | null {
  const order = readOrder(base);
  return order === null || readFields(movedFile(base)).attempt === order.attempt ? null : order;
}

/**
 * Returns what a release must have received before it starts, or null. The order outlasts its trial on a host that runs
 * only scheduled jobs. Never throws.
 */
export function readMoves(base: string, release: string): { order: MoveOrder; moves: Move[] } | null {
  const order = readOpenOrder(base);
  const moves = order === null ? [] : movesOf(base, order, release);
  return order === null || moves.length === 0 ? null : { order, moves };
}

/** The directories of overlays that this release has copied into `data`. Never throws. */
export function readCopiedOverlays(base: string, release: string): OverlayMove[] {
  const { overlays } = readOrder(base) ?? {};
  return overlays?.to === release && readOpenOrder(base) === null ? overlays.moves : [];
}

/** Closes the order once the files are copied. The daemon cannot see the data, so the guard does this. Never throws. */
export function recordCopy({ base, state, disk }: { base: string; state?: string; disk: Disk }): void {
  const order = readOpenOrder(base);
  if (order === null || state === undefined) return;
  quietly(() => {
    if (lstatSync(copiedMark(state, order), { throwIfNoEntry: false }))
      writeJsonAtomic(movedFile(base), { v: 1, attempt: order.attempt }, disk);
  });
}

export interface Change {
  updateId: string;
  /** The committed release, and the one whose job or trial follows. */
  from: string;
  to: string;
  /** The new process runs already, as in a revert. Its directories must not change under it. */
  isBeside: boolean;
}

/** Call it before the job and before the trial of a release. Throws errno errors. */
export function orderMove(
  { base, disk, clock }: { base: string; disk: Disk; clock: Pick<Clock, 'randomId'> },
  { updateId, from, to, isBeside }: Change,
): void {
  const last = readOrder(base);
  // A revert has the id of the deployment that it undoes, so that one has not succeeded.
  const succeedsNow =
    last?.hasSucceeded === false && last.updateId !== updateId && movesOf(base, last, from).length > 0;
  const moves = findOverlayMoves(base, from, to);
  const sources = { from, ...(moves.length > 0 && { overlays: { to, moves } }) };
  if (movesOf(base, sources, to).length === 0) {
    if (succeedsNow) writeJsonAtomic(orderFile(base), { v: 1, ...last, hasSucceeded: true }, disk);
  } else if (isBeside) {
    removeDurable(orderFile(base), disk);
  } else {
    const attempt = clock.randomId(8);
    const series = last === null || last.hasSucceeded || succeedsNow ? attempt : last.series;
    writeJsonAtomic(orderFile(base), { v: 1, ...sources, updateId, attempt, series }, disk);
  }
}
