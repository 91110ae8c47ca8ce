import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { freePorts } from '../../../../test/support/ports.ts';
import { isPortOpen } from '../../../agent/services/health/probe.ts';
import { Door } from './door.ts';
import type { InnerSockets } from './inner-sockets.ts';
import { createStreams } from './streams.ts';

/** Both sides are on this machine's loopback. */
const sockets = {
  create: async (address: string) =>
    address === '127.0.0.1' ? undefined : Promise.reject(new Error('no such address')),
} as unknown as InnerSockets;

async function setUp() {
  const [host = 0, image = 0] = await freePorts(2);
  const door = new Door(sockets, createStreams(), { host, image });
  onTestFinished(() => door.close());
  const expectOpen = (isOpen: boolean) => expect.poll(() => isPortOpen(host), { timeout: 20_000 }).toBe(isOpen);
  const listen = async (serve: (socket: Socket) => unknown) => {
    const server = createServer({ allowHalfOpen: true }, (socket) => serve(socket.on('error', () => {})));
    await once(server.listen(image, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    await expectOpen(true);
    return server;
  };
  return {
    door,
    host,
    listen,
    expectOpen,
    dial: () => connect({ host: '127.0.0.1', port: host, allowHalfOpen: true }),
  };
}

const echo = (socket: Socket) => socket.pipe(socket);

it("the host's port refuses connections until the image listens, and after its end", async () => {
  const { door, host, listen } = await setUp();
  expect(await isPortOpen(host)).toBe(false);
  await listen(echo);
  door.close();
  expect(await isPortOpen(host)).toBe(false);
});

it('a request that arrives just after the image has closed its port waits, and later ones are refused', async () => {
  const { listen, expectOpen, dial } = await setUp();
  (await listen(echo)).close();
  const answer = text(dial().end('order'));
  await expectOpen(false);
  await listen(echo);
  expect(await answer).toBe('order');
});

it('large streams arrive unchanged at readers that are slower than their writers', async () => {
  const { listen, dial } = await setUp();
  await listen(async (socket) => socket.end(await buffer(socket.iterator({ destroyOnReturn: false })).catch(() => '')));
  const sent = Array.from({ length: 4 }, () => randomBytes(12 * 1024 ** 2));
  const received = await Promise.all(sent.map((bytes) => buffer(dial().end(bytes))));
  expect(received.map((bytes, at) => sent[at]?.equals(bytes))).toEqual([true, true, true, true]);
});

it('a response that the image breaks off does not look complete', async () => {
  const { listen, dial } = await setUp();
  await listen((socket) => socket.once('data', () => socket.resetAndDestroy()));
  const client = dial();
  client.write('GET');
  await expect(text(client)).rejects.toMatchObject({ code: 'ECONNRESET' });
});
