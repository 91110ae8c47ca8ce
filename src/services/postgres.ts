/**
 * The PostgreSQL of a service with `database: postgres` (design/snapshots.md): its paths, its URL, and the releases that
 * get it. The service controls its files, so root only checks that they exist.
 */

import { createHash } from 'node:crypto';
import { existsSync, lstatSync } from 'node:fs';
import { join } from 'node:path';
import { type Disk, orElse, writeTextAtomic } from '../base/files.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { type DatabaseAccess, databaseAddress } from './database-access.ts';

/** In the state directory. */
export const postgresDirectory = '.claudecluster-postgres';
/** The application's database, and the role that owns it. That role is no superuser. */
export const applicationName = 'app';
export const superuser = 'postgres';
export const postgresPackage = 'postgresql';
export const urlVariable = 'DATABASE_URL';
const jdbcVariable = 'JDBC_DATABASE_URL';
/** A database satisfies `requires` for these. */
export const urlVariables = [urlVariable, jdbcVariable];

export const postgresRoot = (state: string): string => join(state, postgresDirectory);

/** Its first line is the pid of the server. */
export const serverLock = (state: string): string => join(postgresRoot(state), 'postmaster.pid');

/** Follows no link. Throws errno errors. */
export const hasDatabase = (state: string): boolean =>
  lstatSync(postgresRoot(state), { throwIfNoEntry: false }) !== undefined;

/** The path of a socket has at most 107 bytes, and clients split it at commas. Only `dev up` has paths that do not fit. */
export function socketDirectory(state: string): string {
  const root = postgresRoot(state);
  if (/^[\w./-]{1,93}$/.test(root)) return root;
  return `/tmp/claudecluster-postgres-${createHash('sha256').update(root).digest('hex').slice(0, 16)}`;
}

const locationOf = ({ port }: DatabaseAccess): string => `${databaseAddress}:${port}/${applicationName}`;

/** It has no parameters, because drivers disagree about them. Without `access`, it is the URL of 0.6.0. */
export const databaseUrl = (state: string, access?: DatabaseAccess): string =>
  access === undefined
    ? `postgresql://${applicationName}@${encodeURIComponent(socketDirectory(state))}/${applicationName}`
    : `postgresql://${applicationName}:${access.password}@${locationOf(access)}`;

const jdbcUrl = (access: DatabaseAccess): string =>
  `jdbc:postgresql://${locationOf(access)}?user=${applicationName}&password=${access.password}`;

/** With these, PostgreSQL's programs need no arguments. */
export const clientVariables = (state: string, user: string = applicationName): Record<string, string> => ({
  PGHOST: socketDirectory(state),
  PGUSER: user,
  PGDATABASE: applicationName,
});

const keptMark = (base: string): string => join(base, 'database');

/** From now on, releases without `database` get the database too. Throws errno errors. */
export function keepDatabase(base: string, disk: Disk): void {
  if (!existsSync(keptMark(base))) writeTextAtomic(keptMark(base), '', disk);
}

type DatabasePaths = { base?: string | undefined; state: string };

/** Whether the programs of a release get the database. Never throws. */
export const usesDatabase = ({ base, state }: DatabasePaths, spec: Pick<ServiceSpec, 'database'>): boolean =>
  spec.database !== undefined ||
  (base !== undefined && existsSync(keptMark(base)) && orElse(() => hasDatabase(state), true));

/** The variables of a release that gets the database, or none. */
export function databaseVariables(
  paths: DatabasePaths,
  spec: Pick<ServiceSpec, 'database'>,
  access: DatabaseAccess | undefined,
): Record<string, string> {
  if (!usesDatabase(paths, spec)) return {};
  const urls = { [urlVariable]: databaseUrl(paths.state, access), ...(access && { [jdbcVariable]: jdbcUrl(access) }) };
  return { ...urls, ...clientVariables(paths.state) };
}

/** Those variables with placeholders, for `requires`. The host checks it before the database has a port. */
export const promisedVariables = (paths: DatabasePaths, spec: Pick<ServiceSpec, 'database'>): Record<string, string> =>
  databaseVariables(paths, spec, { port: 0, password: '' });

/** The database in its service manager. Repeating a call has no effect. The promises reject with ClusterError. */
export interface DatabaseRunner {
  /** Creates the database if there is none, and returns when it accepts connections. It restarts after a crash. */
  start(): Promise<void>;
  /** Returns when its processes have ended. The next process, job or run of the service starts it again. */
  stop(): Promise<void>;
  /** Known after a start, unless the database has only its Unix socket. */
  access(): DatabaseAccess | undefined;
}
