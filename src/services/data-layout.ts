/**
 * Says where a release expects its lasting files, and relates that between two releases. The path as written names the
 * stored directory, but an image can write one directory in several ways. Pure.
 */
import { posix } from 'node:path';
import { isWithin } from '../base/paths.ts';
import { isRecord, isText } from '../base/strict-fields.ts';
import { imageRoot, imageState, withoutImageRoot } from '../ports/images.ts';
import { dataPathsMax, isDataPath } from '../release/service-spec.ts';

export interface DataDirectory {
  /** As in the stored spec, which is its path from the root of the data. */
  path: string;
  /** Only for an image: where it is mounted, without links. */
  place?: string;
}

export interface DataLayout {
  directories: DataDirectory[];
  /** Only for an image. */
  workdir?: string;
  /** The HOME of each process. `imageState` stands for the state directory, also without an image. */
  homes: Record<string, string>;
}

/** Files that two releases both have under `data`. */
export interface Overlap {
  before: string;
  after: string;
  /** The way from the outer of the two to the inner one. At least one of them is ''. */
  belowBefore: string;
  belowAfter: string;
}

export const noData: DataLayout = { directories: [], homes: {} };

export const pathLengthMax = 4096;
const isPath = (value: unknown): boolean => isText(value, pathLengthMax);
const isDirectory = (value: unknown): boolean =>
  isRecord(value) && isDataPath(value.path) && (value.place === undefined || isPath(value.place));

export function isDataLayout(value: unknown): value is DataLayout {
  if (!isRecord(value)) return false;
  const { directories, workdir, homes } = value;
  if (!Array.isArray(directories) || directories.length > dataPathsMax || !directories.every(isDirectory)) return false;
  return (workdir === undefined || isPath(workdir)) && isRecord(homes) && Object.values(homes).every(isPath);
}

/** The absolute names of a directory in an image. A release without an image counts as the other one's WORKDIR. */
const namesOf = ({ path, place }: DataDirectory, workdir: string): string[] =>
  [place ?? [], withoutImageRoot(path)].flat().map((name) => posix.resolve('/', workdir, name));

function relate(before: string, after: string): Pick<Overlap, 'belowBefore' | 'belowAfter'> | undefined {
  if (isWithin(after, before)) return { belowBefore: after.slice(before.length + 1), belowAfter: '' };
  return isWithin(before, after) ? { belowBefore: '', belowAfter: before.slice(after.length + 1) } : undefined;
}

export function findOverlaps(before: DataLayout, after: DataLayout): Overlap[] {
  const oldWorkdir = before.workdir ?? after.workdir ?? '/';
  const newWorkdir = after.workdir ?? oldWorkdir;
  return before.directories.flatMap((old) =>
    after.directories.flatMap((next) => {
      const inImage = namesOf(old, oldWorkdir).flatMap((one) =>
        namesOf(next, newWorkdir).map((two) => relate(one, two)),
      );
      const relation = [relate(old.path, next.path), ...inImage].find((one) => one !== undefined);
      return relation === undefined ? [] : { before: old.path, after: next.path, ...relation };
    }),
  );
}

/** The layout of a release that wrote the same directories in the other ways, as one in an old snapshot may have. */
export function respelled(layout: DataLayout): DataLayout {
  const { workdir } = layout;
  if (workdir === undefined) return noData;
  const directories = layout.directories.flatMap((directory) =>
    namesOf(directory, workdir)
      .flatMap((name) => [imageRoot + name, posix.relative(workdir, name)])
      .filter((path) => path !== directory.path && isDataPath(path))
      .map((path) => ({ ...directory, path })),
  );
  return { ...layout, directories };
}

/** The paths of `before` that no stored directory of `after` contains. A host before 0.10.0 leaves these behind. */
export const unlistedPaths = (before: DataLayout, after: DataLayout): string[] =>
  before.directories
    .map(({ path }) => path)
    .filter((old) => !after.directories.some(({ path }) => isWithin(old, path)));

/** A place in which a process finds lasting files through HOME. */
export interface HomePart {
  home: string;
  /** The path of `data` that has them. Absent for the state directory. */
  data?: string;
  /** The way from there to the files. */
  below: string;
}

/** A home lies in the state directory or in `data`, or it has `data` in it. */
function partsOf(layout: DataLayout, home: string, workdir: string): HomePart[] {
  const path = posix.resolve(workdir, home);
  if (isWithin(path, imageState)) return [{ home, below: posix.relative(imageState, path) }];
  return layout.directories.flatMap((directory) => {
    const names = namesOf(directory, workdir);
    const top = names.find((name) => isWithin(path, name));
    if (top !== undefined) return { home, data: directory.path, below: posix.relative(top, path) };
    return names.some((name) => belongsToHome(name, path, workdir)) ? { home, data: directory.path, below: '' } : [];
  });
}

/** The parts of the homes of `before` whose process has another home in `after`. */
export function formerHomes(before: DataLayout, after: DataLayout): HomePart[] {
  const workdir = before.workdir ?? after.workdir ?? '/release';
  return Object.entries(before.homes).flatMap(([process, home]) => {
    const next = Object.hasOwn(after.homes, process) ? after.homes[process] : undefined;
    const stays = next === undefined || posix.resolve(workdir, next) === posix.resolve(workdir, home);
    return stays ? [] : partsOf(before, home, workdir);
  });
}

/** A WORKDIR below the home, such as /home/node/app, has the application. That does not find it through HOME. */
export function belongsToHome(path: string, home: string, workdir: string): boolean {
  const isOfApplication = workdir !== home && isWithin(workdir, home) && isWithin(path, workdir);
  return isWithin(path, home) && !isOfApplication;
}
