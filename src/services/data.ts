/**
 * The `data` directories of a service. A release links each one to `<base>/shared`, which links to the state directory.
 * The service controls that directory, so only its own user may create or delete anything there.
 */

import { existsSync, lstatSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { quietly, switchLink } from '../base/files.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { removeTree } from '../release/tree.ts';
import { sharedLink } from '../release/tree-hash.js';
import { carryData, storedPath } from './data-carry.ts';
import { type DataLayout, findOverlaps, type Overlap, respelled } from './data-layout.ts';
import { isWithin } from './disks/file-systems.ts';
import { fillData, initialMarksDir } from './initial-data.ts';
import { knownDataFile, readKnownData } from './known-data.ts';
import { readDataLayout } from './read-data-layout.ts';

const listedMax = 64;

/** It holds the data directories of all releases, apart from the service's other files. */
export const dataRoot = (state: string): string => join(state, '.claudecluster-data');

/** Whether any release in this base directory has had data directories. */
export const hasData = (base: string): boolean =>
  lstatSync(join(base, sharedLink), { throwIfNoEntry: false }) !== undefined;

/** Connects a base directory to the data, unless it is connected. Throws errno errors. */
export function linkData(base: string, state: string): void {
  if (!hasData(base)) switchLink(join(base, sharedLink), dataRoot(state));
}

/** The `data` directories of a release that this host has had, and that are gone. Nothing may create them. Never throws. */
export function vanishedData(base: string, state: string, { data = [] }: Pick<ServiceSpec, 'data'>): string[] {
  const known = readKnownData(knownDataFile(base)).map(({ path }) => join(state, path));
  return data.map((path) => join(dataRoot(state), path)).filter((dir) => known.includes(dir) && !existsSync(dir));
}

export interface EarlierData {
  /** Of the releases that may have written the data, the newest first. */
  layouts: DataLayout[];
  /** Whether the starting release may run already. Its processes would lose an empty directory that a link replaces. */
  mayRun: boolean;
  /** Names the latest change of the paths. No process has them before the first start that follows it. */
  change?: string;
}

/**
 * Creates the directories that are new, with the initial data of the directory `release`. One that an earlier release
 * has listed in another way keeps its files. Throws like `carryData`.
 * @param vanished from `vanishedData`
 */
export function createData(
  state: string,
  spec: Pick<ServiceSpec, 'data' | 'dataDirectories' | 'image'>,
  release: string,
  vanished: string[] = [],
  earlier: EarlierData = { layouts: [], mayRun: true },
): void {
  const root = dataRoot(state);
  const mayCreate = (path: string): boolean => !vanished.some((dir) => isWithin(join(root, path), dir));
  const paths = (spec.data ?? []).filter(mayCreate);
  if (paths.length === 0) return;
  const layout = readDataLayout(release);
  const overlapsWith = (before: DataLayout): Overlap[] =>
    findOverlaps(before, layout).filter(({ after }) => mayCreate(after));
  const overlaps = earlier.layouts.flatMap(overlapsWith);
  const mark = earlier.change && join(root, initialMarksDir, `carried-${earlier.change}`);
  const isFirstStart = mark !== undefined && !existsSync(mark);
  carryData(root, overlaps, { replacesEmpty: isFirstStart || !earlier.mayRun });
  if (isFirstStart)
    quietly(() => {
      mkdirSync(dirname(mark), { recursive: true });
      writeFileSync(mark, '');
    });
  carryData(root, overlapsWith(respelled(layout)), { replacesEmpty: false });
  for (const path of paths) {
    const inner = overlaps.flatMap(({ after, belowAfter }) => (after === path && belowAfter) || []);
    fillData(root, release, path, { isMounted: spec.image !== undefined, stored: storedPath(root, path), inner });
  }
  const create = (path: string): unknown => mkdirSync(join(root, storedPath(root, path)), { recursive: true });
  for (const path of paths) create(path);
  // The application may have put a file in the place of a subdirectory.
  for (const path of (spec.dataDirectories ?? []).filter(mayCreate)) quietly(() => create(path));
}

/** The paths of `snapshots.exclude`, from the state directory. Never throws. */
export function excludedBy(state: string, { data = [], snapshots }: Pick<ServiceSpec, 'data' | 'snapshots'>): string[] {
  return (snapshots?.exclude ?? []).map((path) => {
    const dir = data.find((one) => isWithin(path, one));
    return dir === undefined ? path : join(dataRoot(''), storedPath(dataRoot(state), dir), path.slice(dir.length));
  });
}

/** The paths that `removeData` deletes, for display. Throws errno errors. */
export function listData(state: string): string[] {
  const root = dataRoot(state);
  if (!lstatSync(root, { throwIfNoEntry: false })?.isDirectory()) return [];
  const names = readdirSync(root)
    .filter((name) => name !== initialMarksDir)
    .sort();
  // The service chooses the names.
  const printable = names.length <= listedMax && names.every((name) => /^[\w.@+-]+$/.test(name));
  return printable ? names.map((name) => join(root, name)) : [root];
}

/** Follows no link. Throws errno errors. */
export const removeData = (state: string): Promise<void> => removeTree(dataRoot(state));
