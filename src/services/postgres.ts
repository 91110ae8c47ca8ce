/** The paths, names and URLs of the PostgreSQL of a service with `database: postgres`. */

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { type DatabaseAccess, databaseAddress } from './database-access.ts';
import { hasFiles, pidFileOf, postgres, rootOf } from './databases.ts';

/** The application's database, and the role that owns it. That role is no superuser. */
export const applicationName = 'app';
export const superuser = 'postgres';

/** It has a directory of programs for each major version. */
export const debianPostgresRoot = '/usr/lib/postgresql';

export const postgresRoot = (state: string): string => rootOf(postgres, state);
export const serverLock = (state: string): string => pidFileOf(postgres, state);
export const hasDatabase = (state: string): boolean => hasFiles(postgres, state);

/** In a directory that the daemon can enter. The service could create it too, so only its existence counts. */
export const collationMarkIn = (dir: string): string => join(dir, 'collation-changed');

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

export const postgresVariables = (state: string, access: DatabaseAccess | undefined): Record<string, string> => ({
  DATABASE_URL: databaseUrl(state, access),
  ...(access && { JDBC_DATABASE_URL: jdbcUrl(access) }),
  ...clientVariables(state),
  // Drivers take a directory as the host of a Unix socket, whose name has the default port.
  CLAUDECLUSTER_DATABASE_HOST: access ? databaseAddress : socketDirectory(state),
  CLAUDECLUSTER_DATABASE_PORT: String(access?.port ?? 5432),
  CLAUDECLUSTER_DATABASE_USER: applicationName,
  CLAUDECLUSTER_DATABASE_PASSWORD: access?.password ?? '',
  CLAUDECLUSTER_DATABASE_NAME: applicationName,
});
