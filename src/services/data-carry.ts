/**
 * Lets a release find the files that another one has stored under another spelling of a `data` path (design/instances.md).
 * Afterwards both names lead to one directory, so nothing is copied, and a rollback has nothing to undo.
 */
import { lstatSync, mkdirSync, readdirSync, renameSync, rmdirSync, symlinkSync, unlinkSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { orElse } from '../base/files.ts';
import { tryLock } from '../base/lock.ts';
import { resolveLinks } from '../base/resolve-links.ts';
import { ClusterError } from '../errors.ts';
import type { Overlap } from './data-layout.ts';
import { isWithin, readMounts } from './disks/file-systems.ts';
import { initialMarksDir, syncPath } from './initial-data.ts';

/** `from` is the directory with the files, and `to` the place at which the new release looks for them. */
export type Carry =
  /** The new release finds the files already, or there is no such directory. */
  | { kind: 'none' }
  /** `to` has other files, or a mount is in the way. */
  | { kind: 'impossible' }
  | { kind: 'link'; from: string; to: string }
  /** An image cannot follow a link out of its mount. So the directory moves into its new parent, and leaves a link. */
  | { kind: 'move'; from: string; to: string };

interface CarryOptions {
  /** Whether a directory without files may give way. */
  replacesEmpty: boolean;
}

const lockWait = { forMs: 10_000, pollMs: 20 };

const statsOf = (path: string) => orElse(() => lstatSync(path), null);

/** Returns where a path of `data` really is, from the root of the data. An operator's link to another disk stays. */
export function storedPath(root: string, path: string): string {
  const top = resolveLinks(root);
  const real = resolveLinks(join(top, path));
  return isWithin(real, top) ? relative(top, real) : path;
}

/** Lists what must go before `to` can lead to `from`, the deepest first. Returns null if `to` has files of its own. */
function listUnused(to: string, from: string): string[] | null {
  const found = statsOf(to) === null ? [] : [to];
  for (const path of found) {
    const stats = statsOf(path);
    if (stats?.isSymbolicLink() && isWithin(resolveLinks(path), from)) continue;
    const names = stats?.isDirectory() ? orElse(() => readdirSync(path), null) : null;
    if (names === null) return null;
    for (const name of names) found.push(join(path, name));
  }
  return found.reverse();
}

/** It only reads. Throws errno errors. */
export function planCarry(
  root: string,
  { before, after, belowBefore, belowAfter }: Overlap,
  { replacesEmpty }: CarryOptions,
): Carry {
  const top = resolveLinks(root);
  const named = join(top, before, belowBefore);
  const from = resolveLinks(named);
  const wanted = join(top, after, belowAfter);
  const to = join(resolveLinks(dirname(wanted)), wanted.slice(dirname(wanted).length));
  const isInParent = belowAfter !== '';
  if (!statsOf(from)?.isDirectory() || to === from) return { kind: 'none' };
  // A link inside a parent that is listed in the same way is the operator's, unless it stays in the data.
  if (resolveLinks(to) === from && !(isInParent && isWithin(from, top))) return { kind: 'none' };
  if (!replacesEmpty && statsOf(to) !== null) return { kind: 'impossible' };
  if (!isWithin(to, top) || isWithin(to, from) || listUnused(to, from) === null) return { kind: 'impossible' };
  const mounts = readMounts('/proc/self/mountinfo').map(({ path }) => path);
  if (mounts.some((mount) => isWithin(mount, to))) return { kind: 'impossible' };
  if (!isInParent) return { kind: 'link', from: isWithin(from, top) ? from : named, to };
  const crossesMount = mounts.some((mount) => isWithin(mount, from) || isWithin(from, mount) !== isWithin(to, mount));
  return crossesMount || !isWithin(from, top) ? { kind: 'impossible' } : { kind: 'move', from, to };
}

function link(at: string, target: string): void {
  symlinkSync(relative(dirname(at), target), at);
  syncPath(dirname(at));
}

function apply(carry: Carry): void {
  if (carry.kind !== 'link' && carry.kind !== 'move') return;
  const { from, to } = carry;
  // Unlike a recursive removal, these calls fail on a file that has arrived meanwhile.
  for (const path of listUnused(to, resolveLinks(from)) ?? [])
    (statsOf(path)?.isSymbolicLink() ? unlinkSync : rmdirSync)(path);
  mkdirSync(dirname(to), { recursive: true });
  if (carry.kind === 'link') {
    link(to, from);
  } else {
    renameSync(from, to);
    link(from, to);
    syncPath(dirname(to));
  }
}

function withLock(root: string, work: () => void): void {
  for (let waitedMs = 0; waitedMs < lockWait.forMs; waitedMs += lockWait.pollMs) {
    const lock = tryLock(join(root, initialMarksDir, 'carry.lock'), 'a change of data paths');
    if (lock.held) {
      try {
        work();
        return;
      } finally {
        lock.release();
      }
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, lockWait.pollMs);
  }
  throw new ClusterError('unavailable', 'another process of the service is changing its data paths');
}

/**
 * The service's user calls it before each start, and several processes may do so at once. It replaces no file. Throws
 * errno errors, or ClusterError 'unavailable'.
 */
export function carryData(root: string, overlaps: Overlap[], options: CarryOptions): void {
  const isDue = (overlap: Overlap): boolean => ['link', 'move'].includes(planCarry(root, overlap, options).kind);
  const changed = overlaps.filter(({ before, after }) => before !== after);
  if (!changed.some(isDue)) return;
  withLock(root, () => {
    for (const overlap of changed) apply(planCarry(root, overlap, options));
  });
}
