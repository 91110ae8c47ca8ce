import { once } from 'node:events';
import { connect } from 'node:http2';
import { createServer } from 'node:net';
import { Server, ServerCredentials, type ServerReadableStream } from '@grpc/grpc-js';
import { expect, it, onTestFinished } from 'vitest';
import { listenAt } from '../base/address.ts';
import { growReceiveWindows, nextWindowBytes } from './receive-window.ts';

it.each([
  ['a link of 0.5 Mbit/s', 32_000, 500, 65_535],
  ['a distant link that the window limits', 120_000, 500, 180_000],
  ['a busy server', 120_000, 5000, 65_535],
  ['a fast link', 50_000_000, 500, 1024 * 1024],
])('the window for %s holds less than a second of its bytes', (_, receivedBytes, elapsedMs, windowBytes) => {
  expect(nextWindowBytes(65_535, receivedBytes, elapsedMs)).toBe(windowBytes);
});

it('a server of grpc-js offers a larger window during an upload', async () => {
  const server = new Server();
  const same = (bytes: Buffer): Buffer => bytes;
  const read = (call: ServerReadableStream<Buffer, Buffer>): unknown => call.resume();
  server.register('/test/Tunnel', read, same, same, 'clientStream');
  const { injectConnection } = server.createConnectionInjector(ServerCredentials.createInsecure());
  growReceiveWindows(server);
  const listener = createServer(injectConnection);
  const client = connect(`http://127.0.0.1:${await listenAt(listener, '127.0.0.1:0', '')}`).on('error', () => {});
  onTestFinished(() => {
    client.destroy();
    listener.close();
    server.forceShutdown();
  });
  const call = client.request({ ':method': 'POST', ':path': '/test/Tunnel', 'content-type': 'application/grpc' });
  call.on('error', () => {});
  const message = Buffer.alloc(5 + 65_536);
  message.writeUInt32BE(65_536, 1);
  await once(client, 'remoteSettings');
  while (client.remoteSettings.initialWindowSize === 65_535) await new Promise((done) => call.write(message, done));
  expect(client.remoteSettings.initialWindowSize).toBeGreaterThan(65_535);
});
