/** The host's end of `database import`. It loads the dump beside `app`, and then renames both in one transaction. */
import { randomBytes } from 'node:crypto';
import { createWriteStream, openSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { errorLine } from '../../../base/process-output.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { diskError } from '../../../release/disk-space.ts';
import { type ImportResult, stagingPrefix } from '../../../services/database-import.ts';
import { applicationName, hasDatabase, socketDirectory } from '../../../services/postgres.ts';
import { type Client, createClient } from '../load/client.ts';
import { loadForeignDump } from './foreign-dump.ts';

/** pg_restore reads the dump several times. The file has no name, so nothing is left of it after a kill. */
async function spool(path: string, signal: AbortSignal): Promise<string> {
  const fd = openSync(path, 'wx', 0o600);
  rmSync(path);
  await pipeline(process.stdin, createWriteStream('', { fd, autoClose: false }), { signal });
  return `/proc/${process.pid}/fd/${fd}`;
}

const dropStaging = (prefix: string): string => `
  SELECT format('DROP DATABASE %I WITH (FORCE)', datname) FROM pg_database WHERE datname ~ '^${prefix}' \\gexec
  SELECT format('DROP ROLE %I', rolname) FROM pg_roles WHERE rolname ~ '^${prefix}' \\gexec\n`;

/** Returns the new name of the replaced database. */
async function swap(server: Client, staging: string): Promise<string> {
  const replaced = `${applicationName}_before_${new Date().toISOString().replace(/\D/g, '').slice(0, 17)}`;
  await server.sql(`BEGIN;
    ALTER DATABASE ${applicationName} RENAME TO ${replaced};
    ALTER DATABASE ${staging} RENAME TO ${applicationName};
    COMMIT`);
  return replaced;
}

function adviceFor(message: string, major: number): string {
  if (/unsupported version/.test(message))
    return `the dump is from a newer pg_dump than the host's ${major}. Dump with that version, or move the host to a newer PostgreSQL`;
  if (/accessed by other users/.test(message))
    return 'wait for a running snapshot, end other `run` commands of the service, and import again';
  if (/input file|end of file|tar |uncompress/.test(message))
    return 'import a complete file of `pg_dump -Fc`. Plain SQL goes to `claudecluster run NAME -- psql -1 -v ON_ERROR_STOP=1 -f -`';
  return 'import again';
}

async function importDump(skipFailed: boolean, signal: AbortSignal): Promise<ImportResult> {
  const { STATE_DIRECTORY: state = '/nonexistent', PGHOST } = process.env;
  if (!hasDatabase(state) || PGHOST !== socketDirectory(state)) {
    const next = 'deploy it with `database: postgres`, and without a PGHOST of its own';
    throw new ClusterError('refused', 'the service does not use a database of its own', { next });
  }
  const staging = stagingPrefix + randomBytes(6).toString('hex');
  // A signal interrupts neither the swap nor the cleanup.
  const server = createClient(state, new AbortController().signal);
  try {
    // This frees what a killed import has left. One that still runs fails, because no other has its name.
    await server.sql(dropStaging(stagingPrefix));
    const file = await spool(join(state, staging), signal);
    await server.sql(`CREATE DATABASE ${staging} OWNER ${applicationName} TEMPLATE template0`);
    const result = await loadForeignDump({ client: createClient(state, signal).on(staging), file }, skipFailed);
    signal.throwIfAborted();
    return { ...result, replaced: await swap(server, staging) };
  } catch (thrown) {
    await server.sql(dropStaging(staging)).catch(() => {});
    const { code, message, detail } = asClusterError(signal.reason ?? diskError(thrown, 'receiving the dump'));
    throw new ClusterError(code, message, { next: adviceFor(message, server.major), ...detail });
  }
}

/** Returns the exit code once all output is written. */
export async function serveImport(skipFailed: boolean): Promise<number> {
  const stopped = new AbortController();
  for (const name of ['SIGTERM', 'SIGHUP'])
    process.on(name, () => stopped.abort(new ClusterError('unavailable', 'the import was stopped')));
  const [code, stream, text] = await importDump(skipFailed, stopped.signal).then(
    (result) => [0, process.stdout, JSON.stringify(result)] as const,
    (thrown: unknown) => [1, process.stderr, errorLine(asClusterError(thrown))] as const,
  );
  await new Promise((done) => stream.write(text, done));
  return code;
}
