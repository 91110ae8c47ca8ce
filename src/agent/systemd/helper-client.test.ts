import { mkdirSync, readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { createDisk } from '../../base/files.ts';
import { requestTtlMs, whyStale } from '../../guard/commands/helper-request.ts';
import type { Clock } from '../../ports/clock.ts';
import { hasRuntime } from '../../release/runtime.ts';
import { type HelperDeps, runRequest, serveRequests } from '../../root/node/helper-server.ts';
import { answersOf, requestsOf } from '../../systemd/host-paths.ts';
import { callRootHelper, dropRequests } from './helper-client.ts';

const dirs: string[] = [];
let own = '';
let run = '';
beforeEach(() => {
  const dir = tempDir('ask-root');
  dirs.push(dir);
  [own, run] = [join(dir, 'node'), join(dir, 'run')];
  for (const one of [requestsOf(own), answersOf(run)]) mkdirSync(one, { recursive: true });
});
afterAll(() => dirs.forEach(removeDir));

/** A clock that advances at each poll and then calls `meanwhile`. */
function fastClock(meanwhile: (nowMs: number) => void = () => undefined): Clock {
  let nowMs = 0;
  const sleep = async (): Promise<void> => {
    nowMs += 1_000;
    meanwhile(nowMs);
  };
  return { ...systemClock, nowMs: () => nowMs, sleep };
}

const waiting = (): string[] => readdirSync(requestsOf(own));
const settle = { verb: 'settle', updateId: 'u-1' } as const;

/** Runs the root helper as this user on an empty base directory, and returns its log. */
async function serve(): Promise<string[]> {
  const logged: string[] = [];
  const base = join(dirname(own), 'base');
  mkdirSync(join(base, 'data'), { recursive: true });
  const commandDeps = { base, clock: systemClock, disk: createDisk() } as unknown as HelperDeps['commands'];
  const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
  const deps = {
    commands: commandDeps,
    own,
    run,
    owner,
    limits: { bytesMax: 1 },
    hasRuntime,
  };
  await serveRequests({
    ...commandDeps,
    dir: requestsOf(own),
    run,
    owner,
    isReplaced: () => false,
    work: (request) => runRequest(deps, request),
    log: (text) => void logged.push(text),
  });
  return logged;
}

it('a request is withdrawn if the root helper does not start it in time', async () => {
  const asked = callRootHelper({ own, run, clock: fastClock() }, settle);
  await expect(asked).rejects.toMatchObject({
    code: 'service-manager',
    detail: { seen: expect.stringContaining('nothing was changed') },
  });
  expect(waiting()).toEqual([]);
});

it('the caller waits for a request that the root helper started in time', async () => {
  const clock = fastClock((nowMs) => {
    const [id] = waiting();
    if (nowMs === requestTtlMs - 1_000 && id !== undefined) {
      removeDir(join(requestsOf(own), id));
      begun = id;
    }
    if (nowMs === requestTtlMs + 5_000) writeFileSync(join(answersOf(run), begun), '{"answer":{"ended":true}}');
  });
  let begun = '';
  await expect(callRootHelper({ own, run, clock }, settle)).resolves.toEqual({ ended: true });
});

it('a terminated caller withdraws its root helper request', async () => {
  const others = process.listeners('SIGTERM');
  const ignore = (): void => undefined;
  process.on('SIGTERM', ignore);
  let seen: string[] = [];
  const clock = fastClock((nowMs) => {
    if (nowMs !== 3_000) return;
    for (const listener of process.listeners('SIGTERM')) if (!others.includes(listener)) listener('SIGTERM');
    seen = waiting();
    seen.push('looked');
  });
  await callRootHelper({ own, run, clock }, settle).catch(() => undefined);
  process.off('SIGTERM', ignore);
  expect(seen).toEqual(['looked']);
  expect(process.listeners('SIGTERM')).toEqual(others);
});

it('the root helper does not run an expired request', async () => {
  const [old, fresh] = ['0123456789abcdef', 'fedcba9876543210'];
  const put = (id: string, agoMs: number): void => {
    const path = join(requestsOf(own), id);
    writeFileSync(path, JSON.stringify(settle));
    const at = new Date(Date.now() - agoMs);
    utimesSync(path, at, at);
  };
  put(old, requestTtlMs + 5_000);
  expect(await serve()).toEqual([expect.stringContaining('the request has expired')]);
  expect(JSON.parse(readFileSync(join(answersOf(run), old), 'utf8'))).toMatchObject({ error: { code: 'unavailable' } });
  put(fresh, 1_000);
  expect(await serve()).toEqual(['settle: done']);
  expect(waiting()).toEqual([]);
});

it.each([1, -1])("the root helper runs a new request if its clock differs from the disk's by %i h", async (hours) => {
  writeFileSync(join(requestsOf(own), '0123456789abcdef'), JSON.stringify(settle));
  const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + hours * 3_600_000);
  onTestFinished(() => now.mockRestore());
  expect(await serve()).toEqual(['settle: done']);
});

it('a root helper request is valid only in the same boot and while its caller waits', () => {
  const nowMs = 1_000_000_000;
  const stale = (agoMs: number, upMs = 3_600_000): boolean =>
    whyStale({ writtenMs: nowMs - agoMs, nowMs, upMs }) !== '';
  expect([0, requestTtlMs].map((agoMs) => stale(agoMs))).toEqual([false, false]);
  expect([requestTtlMs + 1, -requestTtlMs - 1].map((agoMs) => stale(agoMs))).toEqual([true, true]);
  expect(stale(30_000, 20_000)).toBe(true);
});

it('a starting daemon removes old root helper requests and keeps recent ones', () => {
  const [old, fresh] = [join(requestsOf(own), 'old'), join(requestsOf(own), 'fresh')];
  for (const path of [old, fresh]) writeFileSync(path, '{}');
  const at = new Date(Date.now() - 10_000);
  utimesSync(old, at, at);
  dropRequests(own);
  expect(waiting()).toEqual(['fresh']);
  dropRequests(join(own, 'none'));
});

it('a command in the daemon withdraws its request when it is cancelled, and writes none afterwards', async () => {
  const caller = new AbortController();
  const seen: number[] = [];
  const clock = fastClock(() => {
    seen.push(waiting().length);
    caller.abort();
    seen.push(waiting().length);
  });
  const ask = () => callRootHelper({ own, run, clock, cancelled: caller.signal }, settle);
  await expect(ask()).rejects.toMatchObject({ code: 'unavailable' });
  await expect(ask()).rejects.toMatchObject({ code: 'unavailable' });
  expect([seen, waiting()]).toEqual([[1, 0], []]);
});

it("the daemon gets root's answer without waiting for a poll", async () => {
  const answer = callRootHelper({ own, run, clock: steppedClock() }, settle);
  writeFileSync(join(answersOf(run), waiting()[0] ?? ''), '{"answer":{"changed":true}}');
  expect(await answer).toEqual({ changed: true });
});
