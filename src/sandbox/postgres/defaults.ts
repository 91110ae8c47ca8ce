/** Our defaults for PostgreSQL. postgresql.conf includes them in its first line, so every setting of the user wins. */
import { existsSync, readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { createDisk, readOrEmpty, writeTextAtomic } from '../../base/files.ts';
import { postgresRoot } from '../../services/postgres.ts';
import { type Programs, programsFor } from './programs.ts';

/** A new database gets these at the end of postgresql.conf, where they replace the choices of initdb. */
export const initialSettings = `
min_wal_size = 32MB
max_wal_size = 256MB
jit = off
log_checkpoints = off
timezone = 'UTC'
`;

const defaultsFile = 'claudecluster.conf';
/** The kernel keeps a part of a host's 2 GB for itself. */
const largeHostBytes = 1.7 * 2 ** 30;
/** The lines of initdb and of our releases up to 0.7.0 that would override the defaults, unless the user has changed them. */
const generatedLines = [
  /^max_connections = 100[ \t]+# \(change requires restart\)/m,
  /^shared_buffers = 128MB[ \t]+# min 128kB/m,
  /^shared_buffers = 64MB(?=\r?\nmin_wal_size = )/m,
];

/** Some systems package the module apart, and the server does not start without a module that it must preload. */
export const canRecordQueries = ({ bin, major }: Programs): boolean =>
  major >= 14 &&
  ['lib', 'lib/postgresql', 'lib64/pgsql'].some((dir) => existsSync(join(bin, '..', dir, 'pg_stat_statements.so')));

function defaultsFor(programs: Programs, memoryBytes: number): Record<string, string> {
  const isLarge = memoryBytes >= largeHostBytes;
  return {
    max_connections: isLarge ? '200' : '100',
    shared_buffers: isLarge ? '128MB' : '64MB',
    // Otherwise a statement whose client has gone keeps its locks, and its place in their queues.
    ...(programs.major >= 14 && { client_connection_check_interval: '1s' }),
    ...(canRecordQueries(programs) && {
      shared_preload_libraries: 'pg_stat_statements',
      // Utility statements may contain passwords, and savepoints with unique names would displace the queries.
      'pg_stat_statements.track_utility': 'off',
    }),
  };
}

const hostMemoryBytes = (): number => Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);

const hasDefaults = (root: string): boolean =>
  (readOrEmpty(join(root, 'postgresql.conf')) ?? '').includes(defaultsFile);

/** Writes only the files that differ. `root` is the database's directory. Throws errno errors. */
export function writeDefaults(root: string, programs: Programs, memoryBytes: number = hostMemoryBytes()): void {
  const write = (name: string, text: string): void => writeTextAtomic(join(root, name), text, createDisk(), 0o600);
  const lines = Object.entries(defaultsFor(programs, memoryBytes)).map(([name, value]) => `${name} = '${value}'\n`);
  const defaults = `# Each start writes this file again. Change a setting with ALTER SYSTEM.\n${lines.join('')}`;
  if (readOrEmpty(join(root, defaultsFile)) !== defaults) write(defaultsFile, defaults);

  if (hasDefaults(root)) return;
  const main = readFileSync(join(root, 'postgresql.conf'), 'utf8');
  const own = generatedLines.reduce((text, line) => text.replace(line, '#$&'), main);
  write('postgresql.conf', `include_if_exists = '${defaultsFile}'\n${own}`);
}

/**
 * A server that a release up to 0.7.0 has started may keep running for months without them. Returns whether it must
 * reload its settings. Throws ClusterError or errno errors.
 */
export function addMissingDefaults(state: string): boolean {
  const root = postgresRoot(state);
  if (hasDefaults(root)) return false;
  writeDefaults(root, programsFor(state));
  return true;
}
