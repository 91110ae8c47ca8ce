/** What stands between a CI runner and a cluster: a forwarded port, and an HTTP proxy. Both listen on loopback. */
import { createServer as createHttpServer } from 'node:http';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { onTestFinished } from 'vitest';
import { hostAndPort, listenAt } from '../../src/base/address.ts';

export interface Gateway {
  address: string;
  /** How many bytes clients have sent to it. */
  received(): number;
  /** Also breaks its connections. It runs at the end of the test. */
  close(): void;
}

function splice(near: Socket, target: string): void {
  const far = connect(hostAndPort(target));
  far.on('error', () => near.destroy());
  near.on('close', () => far.destroy());
  near.pipe(far).pipe(near);
}

async function listen(server: Server): Promise<Gateway> {
  const sockets: Socket[] = [];
  server.on('connection', (socket) => sockets.push(socket.on('error', () => {})));
  const close = (): void => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  onTestFinished(close);
  const address = `127.0.0.1:${await listenAt(server, '127.0.0.1:0', '')}`;
  return { address, close, received: () => sockets.reduce((sum, { bytesRead }) => sum + bytesRead, 0) };
}

/** Forwards like NAT. Without a target it drops each connection at its first bytes. */
export function forwardPort(target?: string): Promise<Gateway> {
  return listen(createServer((near) => (target ? splice(near, target) : near.once('data', () => near.destroy()))));
}

/**
 * Starts a proxy that requires the password in its `url`.
 * @param routes the only destinations that it allows, and where they lead
 */
export async function startProxy(routes: Record<string, string>): Promise<Gateway & { url: string }> {
  const server = createHttpServer().on('connect', ({ url = '', headers }, near: Socket) => {
    const target = routes[url];
    if (headers['proxy-authorization'] !== `Basic ${btoa('ci:p@ss')}`) return void near.end('HTTP/1.1 407 No\r\n\r\n');
    if (target === undefined) return void near.end('HTTP/1.1 403 No\r\n\r\n');
    near.write('HTTP/1.1 200 OK\r\n\r\n');
    splice(near, target);
  });
  const gateway = await listen(server);
  return { ...gateway, url: `http://ci:p%40ss@${gateway.address}` };
}
