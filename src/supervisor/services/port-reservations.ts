/**
 * Keeps the local clusters of a machine from choosing the same port. A port looks free until its program starts, and
 * again while its cluster is stopped. A reservation is a link that is named after the port and points to the cluster.
 * Each user writes to one directory, and reads those of the other users.
 */
import { chmodSync, lstatSync, mkdirSync, readlinkSync, statSync, symlinkSync, unlinkSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { errno, namesIn, orElse, quietly } from '../../base/files.ts';
import { takeCommandLock } from '../../base/lock.ts';
import type { Clock } from '../../ports/clock.ts';

const prefix = 'claudecluster-ports-';
const sweepWaitMs = 10_000;

/** Ports belong to the machine, so the place does not depend on TMPDIR or HOME. */
const ownDir = (): string => `/var/tmp/${prefix}${process.getuid?.()}`;

/** Another user may have taken the name. */
function isUsable(dir: string): boolean {
  quietly(() => mkdirSync(dir, { mode: 0o700 }));
  const stat = orElse(() => lstatSync(dir), null);
  return stat?.isDirectory() === true && stat.uid === process.getuid?.();
}

const clusterOf = (link: string): string | null => orElse(() => readlinkSync(link), null);

/** A cluster in a directory that this user cannot enter may still exist. */
const isGone = (link: string): boolean => orElse(() => !statSync(link, { throwIfNoEntry: false }), false);

/** Returns false if another cluster has the port. A cluster also starts if it can reserve nothing. Never throws. */
export function reservePort(clusterDir: string, port: number, dir = ownDir()): boolean {
  if (isUsable(dir)) {
    const link = join(dir, String(port));
    try {
      chmodSync(dir, 0o711);
      symlinkSync(clusterDir, link);
    } catch (error) {
      if (errno(error) === 'EEXIST' && clusterOf(link) !== clusterDir) return false;
    }
  }
  // Each user writes before it reads, so at least one of two rivals sees the other.
  return namesIn(dirname(dir))
    .filter((name) => name.startsWith(prefix) && name !== basename(dir))
    .map((name) => join(dirname(dir), name, String(port)))
    .every((link) => clusterOf(link) === null || isGone(link));
}

/** Frees the ports of a cluster whose directory still exists. Never throws. */
export function dropReservations(clusterDir: string, dir = ownDir()): void {
  if (isUsable(dir)) dropLinks(dir, (link) => clusterOf(link) === clusterDir);
}

/** Frees the ports of this user's clusters whose directory is gone. Never rejects. */
export async function dropStaleReservations(clock: Clock, dir = ownDir()): Promise<void> {
  if (!isUsable(dir)) return;
  // Two sweeps could find the same stale link, and the slower one would delete the port's next reservation.
  using lock = await takeCommandLock(join(dir, 'lock'), 'free ports', clock, sweepWaitMs).catch(() => null);
  if (lock !== null) dropLinks(dir, (link) => clusterOf(link) !== null && isGone(link));
}

function dropLinks(dir: string, matches: (link: string) => boolean): void {
  for (const link of namesIn(dir).map((name) => join(dir, name))) if (matches(link)) quietly(() => unlinkSync(link));
}
