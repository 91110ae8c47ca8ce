import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { freePorts } from '../../../test/support/ports.ts';
import { startRelay } from './relay.ts';

const bytes = randomBytes(8 << 20);

async function relayedPair(): Promise<Record<'client' | 'database', Socket>> {
  const [host, [held = 0, port = 0]] = ['127.0.0.1', await freePorts(2)];
  const server = createServer().listen(port, host);
  onTestFinished(() => void server.close());
  onTestFinished(await startRelay({ port: held }, async () => ({ host, port })));
  const client = connect(held, host);
  return { client, database: (await once(server, 'connection'))[0] };
}

it.each([
  ['client', 'database'],
  ['database', 'client'],
] as const)('the relay passes all that the %s has sent before its end to the %s', async (from, to) => {
  const pair = await relayedPair();
  pair[from].end(bytes);
  expect((await buffer(pair[to])).equals(bytes)).toBe(true);
});

it('the relay passes the reply to a client that has closed only its sending side', async () => {
  const { client, database } = await relayedPair();
  database.allowHalfOpen = true;
  client.end('PING');
  await once(database.resume(), 'end');
  database.end('PONG');
  expect(String(await buffer(client))).toBe('PONG');
});

it('the relay ends the session of a client that vanishes during a large result', async () => {
  const { client, database } = await relayedPair();
  const ended = new Promise((resolve) => database.on('error', () => {}).once('close', resolve));
  database.resume().write(bytes);
  await once(client, 'readable');
  client.resetAndDestroy();
  await ended;
});
