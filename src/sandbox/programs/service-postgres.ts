/**
 * `service-postgres.js` runs the PostgreSQL of its unit's state directory, and relays the port that systemd holds for it.
 * Exit code 1: it cannot start, or has crashed.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { readDatabaseCredential } from '../../systemd/credentials.ts';
import { explain } from '../launch.ts';
import { startRelay } from '../postgres/relay.ts';
import { startServer } from '../postgres/server.ts';

const { STATE_DIRECTORY = '/nonexistent', CREDENTIALS_DIRECTORY = '/nonexistent', LISTEN_FDS } = process.env;
const stopped = new AbortController();
const onLines = (lines: string[]): void => void process.stderr.write(lines.map((line) => `${line}\n`).join(''));

async function run(): Promise<void> {
  const { signal } = stopped;
  const isStopped = new Promise((resolve) => signal.addEventListener('abort', resolve));
  const access = readDatabaseCredential(CREDENTIALS_DIRECTORY);
  const starting = startServer(STATE_DIRECTORY, { access, signal, onLines });
  const relay = LISTEN_FDS && startRelay({ fd: 3 }, async () => (await starting).endpoint());
  const [server] = await Promise.all([starting, relay]);
  // It gives up waiting for a busy systemd, which gets the message anyway.
  await promisify(execFile)('systemd-notify', ['--ready']).catch((thrown: unknown) => onLines([String(thrown)]));
  await Promise.race([server.exited, isStopped]);
  await server.stop();
}

for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stopped.abort());
// Neither a signal that is meant for PostgreSQL nor a failure of the journal ends the database.
process.on('SIGHUP', () => {});
process.stderr.on('error', () => {});
run().then(
  () => process.exit(0),
  (thrown: unknown) => process.stderr.write(`${explain(thrown)}\n`, () => process.exit(stopped.signal.aborted ? 0 : 1)),
);
