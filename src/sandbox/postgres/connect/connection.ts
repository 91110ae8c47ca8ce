/**
 * Admits one connection of a database client. The password of `database connect` is checked here and unknown to
 * PostgreSQL, so it ends with that command, however the command ends.
 */
import { hash, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { connect, type NetConnectOpts, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { tunnelUser } from '../../../services/database-tunnel.ts';
import { ReadOnlySession } from './read-only.ts';
import { errorMessage, int32, MessageReader, message, send, stringsOf } from './wire.ts';

export interface Admission {
  readOnly: boolean;
  password: string;
  /** The server's Unix socket, which trusts every login. */
  socket: string;
  /** The server's TCP port, at which it checks passwords itself. */
  port: NetConnectOpts | undefined;
}

/** PostgreSQL's own limit. */
const loginBytesMax = 10_000;
const cancelCode = 80_877_102;
/** Requests for TLS and for GSSAPI. The client has connected to its own loopback. */
const encryptionCodes = [80_877_103, 80_877_104];
const askPassword = message('R', int32(3));

/** The client gets it as PostgreSQL's own error. */
class Refusal extends Error {
  readonly sqlState: string;

  constructor(sqlState: string, text: string) {
    super(text);
    this.sqlState = sqlState;
  }
}

/** Ends the client's stream when the session has ended. Never rejects. */
export async function serveConnection(stream: Duplex, admission: Admission): Promise<void> {
  try {
    await admit(stream, admission);
  } catch (thrown) {
    if (thrown instanceof Refusal) await send(stream, errorMessage('FATAL', thrown.sqlState, thrown.message));
  }
  stream.end();
}

async function admit(stream: Duplex, { readOnly, password, socket, port }: Admission): Promise<void> {
  const reader = new MessageReader(stream);
  let first = await reader.readBody(loginBytesMax);
  for (; encryptionCodes.includes(first.readInt32BE()); first = await reader.readBody(loginBytesMax)) stream.write('N');
  const open = async (to: NetConnectOpts, body: Buffer): Promise<Socket> => {
    const server = connect(to).on('error', () => {});
    stream.once('close', () => server.destroy());
    await once(server, 'connect').catch(() => Promise.reject(new Refusal('57P03', 'the database is not running')));
    await send(server, { type: '', body });
    return server;
  };
  const pass = async (server: Socket): Promise<void> => {
    pipeline(reader.rest(), server).catch(() => server.destroy());
    await pipeline(server, stream, { end: false });
  };
  // It has the secret key of the session whose query it cancels.
  if (first.readInt32BE() === cancelCode) return pass(await open({ path: socket }, first));

  const parameters = parametersOf(first);
  const user = tunnelUser(readOnly);
  if (parameters.get('user') !== user) {
    if (readOnly || port === undefined) throw new Refusal('28000', `this port admits only the user "${user}"`);
    return pass(await open(port, first));
  }
  await send(stream, askPassword);
  const [given = ''] = stringsOf((await reader.read(loginBytesMax)).body, 1);
  if (!timingSafeEqual(hash('sha256', given, 'buffer'), hash('sha256', password, 'buffer')))
    throw new Refusal('28P01', 'password authentication failed: each `database connect` prints a new password');

  // The last value of a setting counts, also for RESET. We write the message anew, so that it has only one user.
  const forced = readOnly ? ['default_transaction_read_only', 'on'] : [];
  const startup = message('', first.subarray(0, 4), ...[...parameters].flat(), ...forced, '');
  const server = await open({ path: socket }, startup.body);
  if (!readOnly) return pass(server);
  const session = new ReadOnlySession({ reader, stream }, { reader: new MessageReader(server), stream: server });
  await session.relay().finally(() => server.destroy());
}

/** Names and values follow the protocol's version, up to an empty name. */
function parametersOf(startup: Buffer): Map<string, string> {
  const strings = stringsOf(startup.subarray(4));
  const parameters = new Map<string, string>();
  for (let at = 0; strings[at]; at += 2) parameters.set(strings[at] ?? '', strings[at + 1] ?? '');
  return parameters;
}
