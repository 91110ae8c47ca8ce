/** Passes the connections of a held port to the database, which cannot take over a listening socket itself. */
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { databaseAddress } from '../../services/database-access.ts';

export type TcpEndpoint = { host: string; port: number };
export type Endpoint = TcpEndpoint | { path: string };

/**
 * Returns a function that frees the port. Throws errno errors.
 * @param find where the database listens now. A connection waits for the answer, and is closed if there is none.
 */
export async function startRelay(
  held: { port: number } | { fd: number },
  find: () => Promise<Endpoint | undefined>,
): Promise<() => void> {
  const listener = createServer({ noDelay: true, pauseOnConnect: true, allowHalfOpen: true }, async (client) => {
    client.on('error', () => {});
    const endpoint = await find().catch(() => undefined);
    if (endpoint === undefined) return void client.destroy();
    const database = connect({ ...endpoint, noDelay: true }).on('error', () => {});
    // A client such as `nc` ends its input, and then waits for the reply.
    client.once('end', () => database.end());
    forward(client, database);
    forward(database, client);
  });
  await once(listener.listen({ host: databaseAddress, ...held }), 'listening');
  // A lack of descriptors fails one connection, and must not end the database.
  listener.on('error', () => {});
  return () => void listener.close();
}

/** The other side still gets the last bytes, which often say why the session has ended. */
function forward(from: Socket, to: Socket): void {
  from.on('data', (chunk: Buffer) => to.writable && !to.write(chunk, () => free(chunk)) && from.pause());
  to.on('drain', () => from.resume());
  from.once('close', () => to.resume().destroySoon()).resume();
}

/** The garbage collector would let 40 MB of these pile up, and the process would keep that size. */
function free({ buffer, length }: Buffer): void {
  if (buffer.byteLength === length) (buffer as ArrayBuffer).transfer(0);
}
