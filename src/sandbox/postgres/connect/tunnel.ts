/**
 * The host's end of `database connect` (services/database-tunnel.ts). connection.ts admits each connection, and
 * read-only.ts keeps it from writing, with the help of statements.ts. wire.ts has PostgreSQL's messages.
 */
import { once } from 'node:events';
import { performServerHandshake } from 'node:http2';
import { duplexPair } from 'node:stream';
import { ClusterError } from '../../../errors.ts';
import { databaseAddress } from '../../../services/database-access.ts';
import { passwordHeader, readerName, tunnelWindowBytes } from '../../../services/database-tunnel.ts';
import { createClient } from '../load/client.ts';
import { socketOf } from '../server.ts';
import { serveConnection } from './connection.ts';

/**
 * pg_read_all_data includes later tables. Under row security, the reader would silently get fewer rows than their owner.
 * The lock orders two commands that start at once.
 */
const createReader = `BEGIN;
  SELECT pg_advisory_xact_lock(hashtext('${readerName}'));
  SELECT 'CREATE ROLE ${readerName} LOGIN BYPASSRLS IN ROLE pg_read_all_data'
    WHERE to_regrole('${readerName}') IS NULL \\gexec
  COMMIT`;

/** Serves the tunnel on standard input and output. Throws ClusterError when it has ended. */
export async function serveTunnel(state: string, readOnly: boolean, signal: AbortSignal): Promise<never> {
  if (readOnly) await createClient(state, signal).sql(createReader);
  const { CLAUDECLUSTER_DATABASE_HOST: host, CLAUDECLUSTER_DATABASE_PORT: number } = process.env;
  const port = host === databaseAddress ? { host, port: Number(number), noDelay: true } : undefined;
  const [transport, otherEnd] = duplexPair();
  process.stdin.pipe(otherEnd).pipe(process.stdout);
  const session = performServerHandshake(transport, { settings: { initialWindowSize: tunnelWindowBytes } });
  session.setLocalWindowSize(tunnelWindowBytes);
  session.on('stream', (stream, { [passwordHeader]: password }) => {
    stream.on('error', () => {});
    if (typeof password !== 'string' || stream.closed) return stream.close();
    stream.respond();
    void serveConnection(stream, { readOnly, password, socket: socketOf(state), port });
  });
  await once(session, 'close', { signal }).catch(() => {});
  throw signal.reason ?? new ClusterError('unavailable', 'the tunnel has closed');
}
