/**
 * `service-database.js postgres|redis` runs that server on its unit's state directory, and relays its held port.
 * Exit code 1: it cannot start, or has crashed.
 */

import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { basename } from 'node:path';
import { promisify } from 'node:util';
import { engines } from '../../services/databases.ts';
import { missingDatabaseMark } from '../../services/known-data.ts';
import { collationMarkIn } from '../../services/postgres.ts';
import { readDatabaseCredentials } from '../../systemd/credentials.ts';
import { servePasswords } from '../../systemd/database-control.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { startRelay } from '../databases/relay.ts';
import { startDatabase } from '../databases/start.ts';
import { explain } from '../launch.ts';

const {
  STATE_DIRECTORY = '/nonexistent',
  CREDENTIALS_DIRECTORY = '/nonexistent',
  LISTEN_FDS,
  RUNTIME_DIRECTORY,
} = process.env;
const stopped = new AbortController();
const onLines = (lines: string[]): void => void process.stderr.write(lines.map((line) => `${line}\n`).join(''));

async function run(): Promise<void> {
  const { signal } = stopped;
  const isStopped = new Promise((resolve) => signal.addEventListener('abort', resolve));
  const engine = engines.find(({ kind }) => kind === process.argv[2]);
  if (engine === undefined) throw new Error('the argument must be postgres or redis');
  const { events } = servicePaths(hostPaths(), basename(STATE_DIRECTORY));
  if (existsSync(missingDatabaseMark(events, engine.kind)))
    throw new Error(`the files of the ${engine.noun} are missing; see \`claudecluster status\``);
  const access = readDatabaseCredentials(CREDENTIALS_DIRECTORY)[engine.kind];
  const collationMark = RUNTIME_DIRECTORY && collationMarkIn(RUNTIME_DIRECTORY);
  const starting = startDatabase(engine, STATE_DIRECTORY, { access, signal, onLines, collationMark });
  const relay = LISTEN_FDS && startRelay({ fd: 3 }, async () => (await starting).endpoint());
  const control =
    RUNTIME_DIRECTORY && servePasswords(RUNTIME_DIRECTORY, async (passwords) => (await starting).accept(passwords));
  const [server] = await Promise.all([starting, relay, control]);
  // It gives up waiting for a busy systemd, which gets the message anyway.
  await promisify(execFile)('systemd-notify', ['--ready']).catch((thrown: unknown) => onLines([String(thrown)]));
  await Promise.race([server.exited, isStopped]);
  await server.stop();
}

for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stopped.abort());
// Neither a signal that is meant for the server nor a failure of the journal ends the database.
process.on('SIGHUP', () => {});
process.stderr.on('error', () => {});
run().then(
  () => process.exit(0),
  (thrown: unknown) => process.stderr.write(`${explain(thrown)}\n`, () => process.exit(stopped.signal.aborted ? 0 : 1)),
);
