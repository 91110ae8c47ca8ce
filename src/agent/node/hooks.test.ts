import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { systemClock } from '../../adapters/system-clock.ts';
import { identify } from '../../base/boot.ts';
import { notifyLoggedInUsers } from '../../base/wall.ts';
import type { Logger } from '../../ports/logger.ts';
import { createHooks, type HookOutcome, type Hooks, type HooksConfig } from './hooks.ts';

let base = '';
let warnings: string[] = [];
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'hooks-'));
  mkdirSync(join(base, 'data'));
  warnings = [];
});
afterEach(() => rmSync(base, { recursive: true, force: true }));

const subject = { updateId: 'u1', release: 'b'.repeat(64) };
const sh = (script: string, timeoutMs = 5_000) => ({ argv: ['sh', '-c', script], timeoutMs });
const last = (): HookOutcome => JSON.parse(readFileSync(join(base, 'data/last-hook.json'), 'utf8'));
const outputOf = (name: string): string | null =>
  existsSync(join(base, name)) ? readFileSync(join(base, name), 'utf8') : null;

function hooks(config: HooksConfig, signal?: AbortSignal): Hooks {
  const quiet = (): void => {};
  const logger: Logger = {
    debug: quiet,
    info: quiet,
    error: quiet,
    warn: (_, message) => warnings.push(message),
    child: () => logger,
  };
  return createHooks({
    base,
    nodeId: 'n1',
    config,
    clock: systemClock,
    logger,
    ...(signal === undefined ? {} : { signal: () => signal }),
  });
}

describe('the hook before a restart', () => {
  it('runs verbatim in the base directory and receives the node, update and release', async () => {
    await hooks({
      beforeRestart: sh('echo "$CLAUDECLUSTER_NODE $CLAUDECLUSTER_UPDATE $CLAUDECLUSTER_RELEASE" > out'),
    }).beforeRestart(subject);
    expect(outputOf('out')).toBe(`n1 u1 ${subject.release}\n`);
    expect(last()).toMatchObject({ hook: 'beforeRestart', ok: true, exitCode: 0, updateId: 'u1' });
  });

  it.each([
    ['exits with an error', sh('echo busy; echo very >&2; exit 7'), 'exit code 7', 'busy\nvery'],
    ['takes too long', sh('echo waiting; sleep 60', 200), 'longer than 200 ms', 'waiting'],
    ['is not there', { argv: ['/no/such/hook'], timeoutMs: 1_000 }, 'could not be started', 'no output'],
    ['is killed by a signal', sh('kill -KILL $$'), 'killed by SIGKILL', 'no output'],
  ])('that %s causes a refusal with its name, exit status and output', async (_, beforeRestart, how, seen) => {
    const refused = hooks({ beforeRestart, afterRestart: sh('true') }).beforeRestart(subject);
    await expect(refused).rejects.toMatchObject({
      code: 'refused',
      message: expect.stringContaining(`beforeRestart hook failed on n1: `),
      detail: { nodeId: 'n1', seen: expect.stringContaining(seen) },
    });
    await expect(refused).rejects.toThrow(how);
    expect(last().ok).toBe(false);
    expect(outputOf('data/hook-due.json')).toBeNull();
  });

  it('is stopped with its children when the node command is aborted', async () => {
    const caller = new AbortController();
    const run = hooks({ beforeRestart: sh('sleep 60 & echo $! > pid; wait', 60_000) }, caller.signal);
    const refused = run.beforeRestart(subject).catch((error: Error) => error.message);
    while (outputOf('pid')?.endsWith('\n') !== true) await systemClock.sleep(5);
    caller.abort();
    expect(await refused).toContain('killed by SIGTERM');
    expect(identify(Number(outputOf('pid')))).toBeNull();
  });
});

describe('the hook after a restart', () => {
  const afterRestart = sh('echo after >> out');

  it('undoes the first hook after the node command was cancelled', async () => {
    const caller = new AbortController();
    const run = hooks({ beforeRestart: sh('true'), afterRestart }, caller.signal);
    await run.beforeRestart(subject);
    caller.abort();
    await run.afterRestart();
    expect([outputOf('out'), warnings]).toEqual(['after\n', []]);
  });

  it('runs immediately, without a restart, if it cannot be recorded as pending', async () => {
    // Not even root can rename a file over a directory.
    mkdirSync(join(base, 'data/hook-due.json'));
    const refused = hooks({ beforeRestart: sh('echo before >> out'), afterRestart }).beforeRestart(subject);
    await expect(refused).rejects.toMatchObject({ code: 'disk', detail: { nodeId: 'n1' } });
    expect(outputOf('out')).toBe('before\nafter\n');
  });

  it('runs once for each recorded restart, in the next healthy process', async () => {
    await hooks({ afterRestart }).afterRestart();
    expect(outputOf('out')).toBeNull();
    await hooks({ afterRestart }).beforeRestart(subject);
    await hooks({ afterRestart }).afterRestart();
    await hooks({ afterRestart }).afterRestart();
    expect(outputOf('out')).toBe('after\n');
    expect(last()).toMatchObject({ hook: 'afterRestart', ok: true, updateId: 'u1' });
  });

  it('that fails is logged and recorded, and stops nothing', async () => {
    const failing = hooks({ afterRestart: sh('echo no; exit 1') });
    await failing.beforeRestart(subject);
    await failing.afterRestart();
    expect(warnings).toEqual(['the afterRestart hook failed']);
    expect(last()).toMatchObject({ hook: 'afterRestart', ok: false, exitCode: 1, outputTail: 'no\n' });
  });
});

describe('the message to logged-in users', () => {
  it('is passed as one argument, and a failing or slow command is ignored', async () => {
    await notifyLoggedInUsers('claudecluster: n1 restarts; $(id)', '/bin/true');
    await notifyLoggedInUsers('x', '/no/such/wall');
    const before = systemClock.nowMs();
    await notifyLoggedInUsers('60', '/bin/sleep');
    expect(systemClock.nowMs() - before).toBeLessThan(10_000);
  });
});
