import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync, utimesSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { exchangeLine, serveLines } from './line-socket.ts';

let dir = '';
let path = '';
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'line-socket-'));
  path = join(dir, 'a.sock');
});
afterEach(() => {
  vi.useRealTimers();
  rmSync(dir, { recursive: true, force: true });
});

const ask = (): Promise<string> => exchangeLine(path, 'who?', 2000);

it('a line socket is replaced atomically, and closing the old one keeps the new one', async () => {
  const first = await serveLines(path, () => 'first');
  expect([await ask(), statSync(path).mode & 0o777]).toEqual(['first', 0o600]);
  const second = await serveLines(path, async () => 'second');
  expect(await ask()).toBe('second');
  await first.close();
  expect(await ask()).toBe('second');
  await second.close();
  expect(readdirSync(dir)).toEqual([]);
});

it('a line socket recreates its removed file and keeps it fresh against /tmp cleaners', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  const server = await serveLines(path, () => 'still here');
  const old = new Date(Date.now() - 86_400_000);
  utimesSync(path, old, old);
  await vi.advanceTimersByTimeAsync(5_000);
  expect(statSync(path).mtimeMs).toBeGreaterThan(Date.now() - 60_000);
  rmSync(path);
  vi.advanceTimersByTime(5_000);
  await vi.waitFor(() => statSync(path));
  expect(await ask()).toBe('still here');
  await server.close();
  expect(readdirSync(dir)).toEqual([]);
  vi.advanceTimersByTime(60_000);
  expect(readdirSync(dir)).toEqual([]);
});

it('a line socket is not recreated in a replaced directory', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  path = join(dir, 'run', 'a.sock');
  const server = await serveLines(path, () => 'first');
  renameSync(join(dir, 'run'), join(dir, 'run.away'));
  mkdirSync(join(dir, 'run'));
  await vi.advanceTimersByTimeAsync(10_000);
  expect(readdirSync(join(dir, 'run'))).toEqual([]);
  await server.close();
});
