import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { expect, it } from 'vitest';
import { fakeClock } from '../testing/fakes.ts';
import { runProbes } from './probe.ts';
import type { RootShell } from './root-shell.ts';

const localShell: RootShell = async ([file = '', ...args], { input = '', onLine } = {}) => {
  const child = spawn(file, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  let stdout = '';
  Readable.from(input).pipe(child.stdin);
  createInterface({ input: child.stdout }).on('line', (text) => {
    stdout += `${text}\n`;
    onLine?.(text);
  });
  const [code] = await once(child, 'close');
  return { code, stdout, stderr: '' };
};

async function listening(): Promise<Server & { port: number }> {
  const server = createServer((socket) => socket.on('error', () => undefined).end('hello\n')).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return Object.assign(server, { port: (server.address() as AddressInfo).port });
}

const probeOf = (to: string, port: number) => ({ from: 'a', to, address: '127.0.0.1', port });

it("a probe reaches the host's listener and its running node, but neither a stranger nor a closed port", async () => {
  const [node, stranger, free, closed] = await Promise.all([listening(), listening(), listening(), listening()]);
  await Promise.all([free, closed].map((server) => once(server.close(), 'close')));
  // This host is in another network, where it has the same address as the stranger.
  const elsewhere: RootShell = async (_, options) => {
    options?.onLine?.(`listening 127.0.0.1/${stranger.port}`);
    return { code: 0, stdout: '', stderr: '' };
  };
  const good = [probeOf('b', free.port), probeOf('b', node.port)];
  const probes = [...good, probeOf('far', stranger.port), probeOf('far', closed.port)];
  const reached = await runProbes(probes, (nodeId) => (nodeId === 'far' ? elsewhere : localShell), fakeClock());
  for (const server of [node, stranger]) server.close();
  expect(new Set(reached)).toEqual(new Set(good.map((probe) => ({ ...probe, source: '127.0.0.1' }))));
});

it('a probe counts a port as open if its server resets the connection at once', async () => {
  const program = `use Socket; $| = 1; socket(S, AF_INET, SOCK_STREAM, 0); bind(S, pack_sockaddr_in(0, INADDR_LOOPBACK));
    listen(S, 500); print((unpack_sockaddr_in(getsockname S))[0], "\\n");
    while (accept(C, S)) { setsockopt(C, SOL_SOCKET, SO_LINGER, pack('ii', 1, 0)); close C }`;
  const server = spawn('/usr/bin/perl', ['-e', program]);
  const port = Number(await once(server.stdout, 'data'));
  const probes = Array.from({ length: 400 }, () => probeOf('b', port));
  const reached = await runProbes(probes, () => localShell, fakeClock()).finally(() => server.kill());
  expect(reached).toHaveLength(400);
});

it('the listener for a name takes all addresses, because the name may mean loopback on its own host', async () => {
  const seen: unknown[] = [];
  const shell: RootShell = async (argv, options) => {
    seen.push(typeof options?.input === 'string' ? options.input : argv.slice(4));
    options?.onLine?.('listening */7421');
    return { code: 0, stdout: '0 ::ffff:10.0.0.2\n', stderr: '' };
  };
  const probe = { from: 'a', to: 'b', address: 'b.example', port: 7421 };
  expect(await runProbes([probe], () => shell, { randomId: () => 'word' })).toEqual([{ ...probe, source: '10.0.0.2' }]);
  expect(seen).toEqual([['*', '7421'], 'b.example 7421 word\n']);
});
