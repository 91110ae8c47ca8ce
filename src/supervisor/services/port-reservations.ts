/**
 * Keeps the local clusters of one user from choosing the same port. A port looks free until its program starts, and
 * again while its cluster is stopped. A reservation is a link that is named after the port and points to the cluster.
 */
import { existsSync, lstatSync, mkdirSync, readlinkSync, symlinkSync, unlinkSync } from 'node:fs';
import { join } from 'node:path';
import { namesIn, orElse, quietly } from '../../base/files.ts';

/** Ports belong to the machine, so the place does not depend on TMPDIR or HOME. */
const sharedDir = (): string => `/var/tmp/claudecluster-ports-${process.getuid?.()}`;

/** Another user may have taken the name. */
function isUsable(dir: string): boolean {
  quietly(() => mkdirSync(dir, { mode: 0o700 }));
  const stat = orElse(() => lstatSync(dir), null);
  return stat?.isDirectory() === true && stat.uid === process.getuid?.();
}

/** Returns false if another cluster has the port. A cluster also starts if it can reserve nothing. Never throws. */
export function reservePort(clusterDir: string, port: number, dir = sharedDir()): boolean {
  if (!isUsable(dir)) return true;
  const link = join(dir, String(port));
  quietly(() => symlinkSync(clusterDir, link));
  return orElse(() => readlinkSync(link) === clusterDir, true);
}

/** Frees the ports of this cluster, and of all whose directory is gone. Never throws. */
export function dropReservations(clusterDir?: string, dir = sharedDir()): void {
  if (!isUsable(dir)) return;
  for (const link of namesIn(dir).map((name) => join(dir, name)))
    quietly(() => {
      if (readlinkSync(link) === clusterDir || !existsSync(link)) unlinkSync(link);
    });
}
