/** The host's end of `database import`. It loads the dump beside `app`, and then renames both in one transaction. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { diskError } from '../../../release/disk-space.ts';
import { type ImportResult, stagingPrefix } from '../../../services/database-import.ts';
import { applicationName } from '../../../services/postgres.ts';
import { databaseScript } from '../load/archive.ts';
import { type Client, createClient } from '../load/client.ts';
import { adviceFor } from './advice.ts';
import { loadForeignDump } from './foreign-dump.ts';
import { receiveDump } from './receive.ts';
import { createSortedDatabase } from './sort-order.ts';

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

/** Reads the dump from standard input. Throws ClusterError. */
export async function importDump(state: string, skipFailed: boolean, signal: AbortSignal): Promise<ImportResult> {
  const staging = stagingPrefix + randomBytes(6).toString('hex');
  // A signal interrupts neither the swap nor the cleanup.
  const server = createClient(state, new AbortController().signal);
  try {
    // This frees what a killed import has left. One that still runs fails, because no other has its name.
    await server.sql(dropStaging(stagingPrefix));
    const file = await receiveDump(process.stdin, join(state, staging), signal);
    const archive = { client: createClient(state, signal).on(staging), file };
    const script = await databaseScript(archive);
    const { sortOrder, notes } = await createSortedDatabase(server, staging, script, skipFailed);
    const result = await loadForeignDump(archive, skipFailed);
    signal.throwIfAborted();
    return { ...result, sortOrder, notes: [...notes, ...result.notes], replaced: await swap(server, staging) };
  } catch (thrown) {
    await server.sql(dropStaging(staging)).catch(() => {});
    const { code, message, detail } = asClusterError(signal.reason ?? diskError(thrown, 'receiving the dump'));
    throw new ClusterError(code, message, { next: adviceFor(message), ...detail });
  }
}
