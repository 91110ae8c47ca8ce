/**
 * Where a host keeps the overlays of a service, and what it knows about each (design/overlays.md). Root's programs use
 * this folder, so it uses only Node.js builtins.
 * - rule.ts, keys.ts, survey.ts: which files are data, and the directory that covers them
 * - begin.ts, copy.ts, carry.ts, locks.ts: before a start
 * - views.ts: what the service's user sees of them
 *
 *   .overlays/NAME/ID/upper/ or copy/   the changed files, or without a mount the whole image
 *   .overlays/NAME/ID/*.json            the records below. Each has one writer, so they need no lock
 *   .overlays/NAME/aside/               files that a conflict has displaced
 */

import { existsSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { namesIn, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { readFields } from '../../base/strict-fields.ts';
import { imageRoot } from '../../ports/images.ts';
import { webProcess } from '../../ports/services.ts';
import { layerTree, readLayers } from '../../release/layers.ts';
import { isSlot } from '../spec.ts';

export interface OverlayKey {
  release: string;
  /** The revision, or ''. Entrypoints render secrets into files, so other secrets get another overlay. */
  secrets: string;
  /** The result of `processOwner`, `jobOwner` or `runOwner`. `web` keeps its files when it changes its slot. */
  owner: string;
}

/** The guard writes it before each start. Paths are absolute in the image, with one character for each byte. */
export interface StartRecord {
  startedMs: number;
  /** The start ends when the process is healthy, but neither before the first of these times nor after the second. */
  endsBetweenMs: [number, number];
  workdir: string;
  /** The files that were data when this start began. It may rewrite them. */
  data: string[];
  /** The result of `digestsOfGiven` for its variables. */
  given: string[];
  /** If an earlier process still served at that time: the files that its start had written. */
  ofEarlierStart?: string[];
}

/** Root's queue writes it. */
export interface Fate {
  /** When the daemon first saw the latest start healthy. It is older than `startedMs` until then. */
  healthyMs?: number;
  isCommitted?: boolean;
  /** Directories that a later release has taken into `data`, or has listed under `writable`. */
  released?: string[];
  /** A deployment with `--accept-empty-data` has left it behind. */
  isGivenUp?: boolean;
  /** The `startedMs` of the start for whose data the host has restarted the successor. */
  restartedFor?: number;
}

export interface Overlay extends OverlayKey {
  id: string;
  dir: string;
  start: StartRecord;
  fate: Fate;
}

/** It is outside the base directory, so that a removal can keep data. The daemon may only test whether it exists. */
export const overlaysOf = (base: string): string => resolve(base, '..', '.overlays', basename(resolve(base)));
export const asideOf = (base: string): string => join(overlaysOf(base), 'aside');

export const processOwner = (unit: string): string => (isSlot(unit) ? webProcess : unit);
/** The owner of a schedule's overlay, or without a name that of `releaseCommand` and `afterCommand`. */
export const jobOwner = (schedule?: string): string => (schedule === undefined ? 'job' : `job+${schedule}`);
/** Its overlay is deleted when the command ends. */
export const runOwner = (id: string): string => `run+${id}`;
export const isJob = ({ owner }: OverlayKey): boolean => owner.split('+')[0] === jobOwner();
export const isThrownAway = ({ owner }: Pick<OverlayKey, 'owner'>): boolean => owner.startsWith(runOwner(''));

export const idOf = ({ release, secrets, owner }: OverlayKey): string => `${release}_${secrets}_${owner}`;

export function keyOf(id: string): OverlayKey | undefined {
  const [, release, secrets = '', owner = ''] = /^([0-9a-f]{64})_([0-9a-f]*)_([\w.+-]+)$/.exec(id) ?? [];
  return release === undefined ? undefined : { release, secrets, owner };
}

/** Without a record of its start, as after a full disk, every file that an overlay has written counts as data. */
const noStart: StartRecord = { startedMs: 0, endsBetweenMs: [0, 0], workdir: '/', data: [], given: [] };

/** Never throws. The overlay need not exist. */
export function readOverlay(base: string, key: OverlayKey): Overlay {
  const id = idOf(key);
  const dir = join(overlaysOf(base), id);
  const start = { ...noStart, ...readFields(join(dir, 'start.json')) };
  return { ...key, id, dir, start, fate: readFields(join(dir, 'fate.json')) };
}

/** Never throws. */
export function listOverlays(base: string): Overlay[] {
  const keys = namesIn(overlaysOf(base)).flatMap((id) => keyOf(id) ?? []);
  return keys.map((key) => readOverlay(base, key));
}

/** Writes only a change. Throws errno errors. */
export function changeFate(overlay: Overlay, change: Fate): void {
  const fate = { ...overlay.fate, ...change };
  if (JSON.stringify(fate) !== JSON.stringify(overlay.fate)) writeJsonAtomic(join(overlay.dir, 'fate.json'), fate);
  overlay.fate = fate;
}

/** The files that it has received from another overlay. They are data, whatever their times say. */
export const receivedFile = ({ dir }: Overlay): string => join(dir, 'received.json');
export const readReceived = (overlay: Overlay): string[] =>
  (readFields(receivedFile(overlay)).paths as string[] | undefined) ?? [];

/** Its time is that of the copy. */
export const copiedMarkOf = ({ dir }: Pick<Overlay, 'dir'>): string => join(dir, 'copied');
export const isCopy = ({ dir }: Pick<Overlay, 'dir'>): boolean => existsSync(join(dir, 'copy'));
/** The tree with the files that its processes have written. */
export const filesOf = (overlay: Pick<Overlay, 'dir'>): string => join(overlay.dir, isCopy(overlay) ? 'copy' : 'upper');

/** The trees that merge into the image of a release, without those that are gone. Throws errno errors. */
export function imageTreesOf(base: string, release: string): string[] {
  const trees = [
    ...readLayers(base, release).map(({ id }) => layerTree(base, id)),
    join(nodePaths(base).releases, release),
  ];
  return trees.map((tree) => join(tree, imageRoot)).filter((tree) => existsSync(tree));
}

/** The path of the host for one of the image. A file's name need not be UTF-8. */
export const pathIn = (tree: string, path: string): Buffer =>
  Buffer.concat([Buffer.from(tree), Buffer.from(path, 'latin1')]);
