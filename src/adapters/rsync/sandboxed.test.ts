import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { RunSandboxed } from '../../ports/sandbox.ts';
import type { OpenPipe } from '../../ports/transfer.ts';
import { pullSandboxed } from './sandboxed.ts';

const hash = 'a'.repeat(64);
let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'apart-'));
  mkdirSync(join(dir, 'into'));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

/** Returns the relay's response to this line. The fake channel prints its own arguments. */
async function relayResponseTo(line: string): Promise<string> {
  let received = '';
  const receive: RunSandboxed = async (argv) => {
    const path = /'front' '([^']+)'/.exec(argv.find((word) => word.startsWith('--rsh=')) ?? '')?.[1] ?? '';
    const socket = connect({ path, allowHalfOpen: true });
    await once(socket, 'connect');
    socket.write(`${line}\nbytes`);
    socket.end();
    received = await text(socket).catch(() => 'broken off');
    return { exitCode: 0, signal: null, spawnError: '' };
  };
  const openPipe: OpenPipe = (asked) => {
    const echo = new PassThrough();
    echo.write(`${asked.direction} ${asked.capabilities} ${asked.hash}\n`);
    return { input: echo, output: echo, end: once(echo, 'end').then(() => ({ exitCode: 0, stderr: 'why' })) };
  };
  const request = { openPipe, hash, into: join(dir, 'into'), have: [] };
  const ended = await pullSandboxed(
    { receive, send: receive, front: ['front'] },
    request,
    new AbortController().signal,
  );
  expect(readdirSync(dir)).toEqual(['into']);
  return `${received}|${ended.stderr}`;
}

const words = (...args: string[]): string => JSON.stringify(['release', 'rsync', '--server', ...args]);

it('a sandboxed rsync reaches its peer for the requested release', async () => {
  const relayReply = await relayResponseTo(words('--sender', '-lprce.LsfxCIvu', '--evil', '.', `${hash}/`));
  expect(relayReply).toBe(`pull LsfxCIvu ${hash}\nbytes|why\n`);
});

it.each([
  ['another release', words('--sender', '-lprce.Ls', '.', `${'b'.repeat(64)}/`)],
  ['to send something itself', words('-lprce.Ls', '.', `${hash}/`)],
  ['another program', JSON.stringify(['release', 'sh', '-c', 'id'])],
  ['invalid input', 'GET / HTTP/1.1'],
  ['an oversized line', 'x'.repeat(10_000)],
])('a compromised sandboxed rsync that requests %s is disconnected', async (_, line) => {
  expect(await relayResponseTo(line)).toMatch(/^(broken off)?\|$/);
});
