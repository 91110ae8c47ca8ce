/**
 * The floor of a service on this host: no release below it starts (design/instances.md). It is the name of an empty
 * file in the base directory, such as `floor-3.5`. So it cannot be half-written, it needs no free block, and the
 * highest one counts.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { errno, linkAtomic, orElse, quietly } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { noteCommitted } from '../../../release/committed.ts';
import { higherFloor, isBelow, isFloor } from '../../../release/floor.ts';
import { readServiceVersion } from '../../../release/service-tree.ts';
import { releasePath } from '../../../release/store.ts';
import { createServiceBase, emptyRelease } from '../../../services/base-directory.ts';
import { committedTrialFile } from '../../trial/trial-file.ts';
import { openTrial } from '../../trial/trial-view.ts';
import { hasArrived } from '../data/unstarted.ts';
import { specOf } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';

const prefix = 'floor-';

/** Returns undefined without a floor. Throws errno errors. */
export function readFloor(base: string): string | undefined {
  try {
    const floors = readdirSync(base).flatMap((name) => (name.startsWith(prefix) ? name.slice(prefix.length) : []));
    return floors.filter(isFloor).reduce<string | undefined>(higherFloor, undefined);
  } catch (thrown) {
    if (errno(thrown) === 'ENOENT') return undefined;
    throw thrown;
  }
}

/** The floor is durable on return. A lower one changes nothing. Throws errno errors. */
export function raiseFloor({ base, disk }: ServiceGuardDeps, below: string): void {
  createServiceBase(base, disk);
  const floor = readFloor(base);
  if (higherFloor(floor, below) !== floor) disk.create(join(base, prefix + below), '', 0o600);
  // An earlier attempt may have died before this.
  disk.fsyncDir(base);
}

/** Returns why the release must not start, with the remedy, or ''. The empty release runs nothing. Never throws. */
export function whyBarred(base: string, release: string): string {
  if (release === emptyRelease) return '';
  const floor = orElse(() => readFloor(base), null);
  if (floor === undefined) return '';
  if (floor === null) return `cannot read the minimum version; check the disk and the mode of ${base}`;
  const version = specOf(base, release)?.version ?? stampedVersion(base, release);
  return isBelow(version, floor) ? `${version} is below the minimum version ${floor}; deploy ${floor} or later` : '';
}

const stampedVersion = (base: string, release: string): string =>
  orElse(() => readServiceVersion(releasePath(base, release)).version, 'an unreadable release');

/**
 * Whether no failed trial returns to the release. After a move, that holds for the empty release too: the requests that
 * have waited arrive all at once, and a release that is slow for a moment is better than none (P2).
 */
export const isBarred = (base: string, release: string): boolean =>
  release === emptyRelease ? hasArrived(base) : whyBarred(base, release) !== '';

/** Never throws. */
export const barredOf = (base: string, releases: string[]): string[] =>
  orElse(() => readFloor(base), null) === undefined && !hasArrived(base)
    ? []
    : releases.filter((release) => isBarred(base, release));

/**
 * Gives the release of a failed trial the place of a committed one, with the secrets of that trial. Call it before the
 * trial ends, so that a crash repeats it. Never throws.
 */
export function keepRelease({ base, clock, disk }: ServiceGuardDeps, release: string): void {
  const { trial, trialEnding } = nodePaths(base);
  // A link needs no free block. After a move, the previous secrets are none at all.
  if (openTrial(base)?.secrets !== undefined)
    quietly(() => linkAtomic(existsSync(trial) ? trial : trialEnding, join(base, committedTrialFile), disk));
  quietly(() => noteCommitted(base, release, clock.wallIso(), disk));
}
