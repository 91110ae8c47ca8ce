import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants, readFileSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { enteringProgram } from '../program.ts';
import { type Handle, type InnerSockets, openInnerSockets } from './inner-sockets.ts';

/** Some systems let only root create a user namespace. */
async function inNewNetwork(): Promise<InnerSockets> {
  const [file = '', ...args] = [...enteringProgram(), 'user', '0', '0', 'network', 'exec', '/bin/cat'];
  const main = spawn(file, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  main.stdin.write('started');
  await once(main.stdout, 'data');
  const sockets = openInnerSockets(main.pid ?? 0);
  onTestFinished(async () => {
    main.stdin.end();
    await sockets.ended;
    sockets.close();
  });
  return sockets;
}

function blocks(handle: Handle): boolean {
  const info = readFileSync(`/proc/self/fdinfo/${handle.fd}`, 'utf8');
  handle.close();
  return (Number.parseInt(/^flags:\s+(\d+)/m.exec(info)?.[1] ?? '', 8) & constants.O_NONBLOCK) === 0;
}

it('no inner socket blocks, so an unread connection stalls no other', { tags: 'root' }, async () => {
  const sockets = await inNewNetwork();
  expect(blocks(await sockets.create('127.0.0.1'))).toBe(false);
  expect(blocks(await sockets.bind('tcp', '127.0.0.1', 5432))).toBe(false);
  expect(blocks(await sockets.bind('udp', '127.0.0.53', 53))).toBe(false);
});
