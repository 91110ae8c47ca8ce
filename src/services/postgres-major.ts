/** Chooses the major version of PostgreSQL that loads a dump. The plan of a restore and its host both decide here. */
import { constants, existsSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { namesIn, orElse } from '../base/files.ts';
import { openFile } from '../base/open-file.ts';
import { ClusterError } from '../errors.ts';
import type { WantedMajors } from '../ports/snapshots.ts';
import { debianPostgresRoot, postgresRoot } from './postgres.ts';

/**
 * A service keeps its version if that can load the dump, and otherwise the data keeps its own. Throws ClusterError
 * 'operator-needed'.
 * @param saved the version that has written the dump. No older one loads it
 */
export function chooseMajor(saved: number, installed: number[], { asked, current }: WantedMajors = {}): number {
  if (asked !== undefined && asked < saved) {
    const message = `the snapshot is from PostgreSQL ${saved}, so PostgreSQL ${asked} cannot load it`;
    throw new ClusterError('operator-needed', message, { next: 'choose a snapshot from before the upgrade' });
  }
  const candidates = asked === undefined ? [current ?? saved, saved, Math.max(...installed)] : [asked];
  const chosen = candidates.find((major) => major >= saved && installed.includes(major));
  if (chosen !== undefined) return chosen;
  const has = installed.length === 0 ? 'no PostgreSQL' : `only PostgreSQL ${installed.join(' and ')}`;
  if (asked !== undefined)
    throw new ClusterError('operator-needed', `this host has ${has}`, { next: `install postgresql-${asked} there` });
  throw new ClusterError('operator-needed', `the snapshot is from PostgreSQL ${saved}, and this host has ${has}`, {
    next: `install postgresql-${saved} or newer on the host, or restore on a newer distribution`,
  });
}

/** The versions whose server Debian's packages have installed. Throws errno errors. */
export const debianMajors = (): number[] =>
  namesIn(debianPostgresRoot)
    .filter((name) => /^\d+$/.test(name) && existsSync(join(debianPostgresRoot, name, 'bin/postgres')))
    .map(Number);

/** The version of the database in a state directory, if it has one. The service controls that file. Never throws. */
export function majorIn(state: string): number | undefined {
  return orElse(() => {
    const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
    using file = openFile(join(postgresRoot(state), 'PG_VERSION'), flags);
    const bytes = Buffer.alloc(8);
    const text = bytes.toString('latin1', 0, readSync(file.fd, bytes));
    return /^[1-9]\d?\n?$/.test(text) ? Number(text) : undefined;
  }, undefined);
}
