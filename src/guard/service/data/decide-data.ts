/**
 * The rules for data that is not on the disk. Pure.
 * A new reason why an absent directory is no loss goes into `decideDirectory`. A new reason why a release needs a
 * directory goes into `isNeeded`.
 */
import { join } from 'node:path';
import { isWithin } from '../../../base/paths.ts';
import { type MissingData, missingPathsMax } from '../../../ports/conditions.ts';
import { type KnownDirectory, ownFilesPath } from '../../../services/known-data.ts';
import type { Surveyed } from './data-survey.ts';

type Absent = Omit<Extract<Surveyed, { is: 'missing' }>, 'is'>;

/** The data of an instance as a check finds it. All paths are relative to the state directory. */
export interface DataFacts {
  surveyed: Surveyed[];
  /** The directories that have existed on this host before. */
  hasHad: string[];
  /** False before the first commit, and during a removal. */
  hasRelease: boolean;
  /** The directories in the manifest of the release that belongs to the data. */
  named: string[];
}

/** The host remembers the directories that are present or missing, and forgets the others. */
export type DirectoryDecision =
  | { kind: 'present'; directory: KnownDirectory }
  | ({ kind: 'missing' } & Absent)
  /** Its loss could not be noticed. */
  | { kind: 'unwatched' }
  /** No start has created it yet. */
  | { kind: 'not-created' }
  /** A user has deleted it after the release had stopped naming it. */
  | { kind: 'discarded' };

export function decideDirectories(facts: DataFacts): DirectoryDecision[] {
  const hasLostUsed = facts.surveyed.some(
    ({ is, directory: { path } }) => is === 'missing' && facts.hasHad.includes(path) && isUsed(path, facts.named),
  );
  return facts.surveyed.map((one) => decideDirectory(one, facts, hasLostUsed));
}

/** The first rule that applies decides. */
function decideDirectory(one: Surveyed, { hasHad, hasRelease }: DataFacts, hasLostUsed: boolean): DirectoryDecision {
  if (one.is === 'present') return { kind: 'present', directory: one.directory };
  if (one.is === 'unwatched') return { kind: 'unwatched' };
  if (!hasHad.includes(one.directory.path)) return { kind: 'not-created' };

  const { is: _, ...absent } = one;
  const missing: DirectoryDecision = { kind: 'missing', ...absent };
  // A removal installs the empty release before its last save.
  if (!hasRelease) return missing;
  // If data in use has vanished, the same accident has probably taken the rest.
  if (hasLostUsed) return missing;
  return awaitsItsVolume(one) ? missing : { kind: 'discarded' };
}

/** Every release may use the files in the state directory. */
const isUsed = (path: string, named: string[]): boolean => path === ownFilesPath || named.includes(path);

/** Then it was not deleted on purpose. */
const awaitsItsVolume = ({ directory, awaited }: Absent): boolean =>
  awaited !== undefined && awaited === directory.mount?.path;

/** A release that is about to run. It need not be the one that belongs to the data. */
export interface ReleaseFacts {
  /** The state directory, to which the other paths are relative. */
  state: string;
  isEmpty: boolean;
  /** The directories in its manifest. */
  named: string[];
  /** The directories of the databases that releases get without naming them. */
  kept: string[];
}

type ReleaseDecision = { kind: 'may-run' } | { kind: 'held'; missing: MissingData };

export function decideRelease(decisions: DirectoryDecision[], release: ReleaseFacts): ReleaseDecision {
  const needed = decisions.filter((one) => one.kind === 'missing').filter((one) => isNeeded(one, release));
  if (needed.length === 0) return { kind: 'may-run' };
  return { kind: 'held', missing: summaryOf(needed, release.state) };
}

function isNeeded(absent: Absent, { isEmpty, named, kept }: ReleaseFacts): boolean {
  const { path } = absent.directory;
  if (isEmpty) return false;
  if (isUsed(path, named)) return true;
  // The release would write below the mount point, and the volume would cover those files when it returns.
  const isReached = kept.includes(path) || named.some((other) => isWithin(other, path) || isWithin(path, other));
  return isReached && awaitsItsVolume(absent);
}

/** Each detail comes from the first directory that has it. */
function summaryOf(needed: Absent[], state: string): MissingData {
  const paths = needed.slice(0, missingPathsMax).map(({ directory }) => join(state, directory.path));
  const mount = needed.find((one) => one.awaited !== undefined)?.awaited;
  const cover = needed.find((one) => one.cover !== undefined)?.cover;
  const cause = needed.find((one) => one.cause !== undefined)?.cause;
  return {
    paths,
    ...(mount !== undefined && { mount }),
    ...(cover !== undefined && { cover }),
    ...(cause !== undefined && { cause }),
  };
}
