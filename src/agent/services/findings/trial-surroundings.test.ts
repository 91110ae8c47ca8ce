import { describe, expect, it } from 'vitest';
import type { Clock } from '../../../ports/clock.ts';
import type { WhyCode } from '../../../ports/services.ts';
import { findExcuse, judge } from '../../../services/blame/causes.ts';
import { hostEvidenceOf } from '../../../services/blame/excuses.ts';
import { tooManyConnections } from '../../../services/databases.ts';
import type { ServiceRollback } from '../../../services/messages.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import type { DiskFacts } from '../health/instance-status.ts';
import { busy } from './database-probe.ts';
import { TrialSurroundings } from './trial-surroundings.ts';

const down = 'it is not running';
const crash = { cause: 'boots', exitCode: 1, signal: null };
const late = { cause: 'healthy-deadline', exitCode: null, signal: null };
const killed = { cause: 'boots', exitCode: null, signal: 'SIGKILL' };
const killedByHost = { ...killed, outOfMemory: { cause: 'host' } };
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** The release `new` runs beside `old`. Sizes are in MiB. */
function setUp({ hadDatabase = true, manifest = {} } = {}) {
  const host = { problem: '', wasKilledForMemory: false, own: 100, old: 100, rest: 50, available: 500, kills: 0 };
  let nowMs = 0;
  let wake = (): void => {};
  const clock = {
    nowMs: () => nowMs,
    sleep: () => new Promise<void>((resolve) => (wake = resolve)),
  } as unknown as Clock;
  const memoryUse = () => {
    const sizes = Object.entries({ 'web.2': host.own, 'web.1': host.old, postgres: host.rest });
    const bytes = new Map(sizes.map(([unit, size]) => [unit, size * 2 ** 20]));
    return { bytes, availableBytes: host.available * 2 ** 20, kills: host.kills };
  };
  const serviceHost = { baseOf: () => '/nonexistent', memoryUse } as unknown as ServiceHost;
  const deps = { host: serviceHost, clock, databaseCheckOf: () => async () => ({ ...host }), onChange() {} };
  const surroundings = new TrialSurroundings(deps, 'shop');
  surroundings.start(new AbortController().signal);
  const spec = { database: 'postgres', readyMs: 8_000, limits: {}, ...manifest };
  const before = { installed: 'old', spec: hadDatabase ? spec : {}, process: { state: 'running', slot: 'web.1' } };
  const process = { updateId: 'u1', release: 'new', slot: 'web.2', slotState: 'candidate' };
  const observe = (facts: object): void => surroundings.observe({ ...before, ...facts } as DiskFacts);
  observe({ spec: { ...before.spec, watchMs: undefined } });
  return {
    surroundings,
    commit: () => observe({ installed: 'new', spec }),
    async exit(whyCode: WhyCode) {
      observe({ beside: { process: { ...process, state: 'exited', whyCode }, spec } });
      await settled();
    },
    /** Each change lasts for `everyMs`. */
    async run(changes: Partial<typeof host>[], everyMs = 1_000) {
      for (const [at, change] of changes.entries()) {
        Object.assign(host, change);
        if (nowMs === 0 && at === 0) observe({ beside: { process, spec } });
        else wake();
        await settled();
        nowMs += everyMs;
      }
    },
    async fail(how: object, change: Partial<typeof host> = {}) {
      Object.assign(host, change);
      const lastBeside = {
        updateId: 'u1',
        release: 'new',
        facts: {},
        logTail: [],
        at: '',
        ...how,
      } as unknown as ServiceRollback;
      const explain = () => surroundings.complete({ lastRollback: null, lastBeside }).lastBeside;
      expect(explain()).toMatchObject({ verifying: true });
      await settled();
      const reported = explain() ?? expect.unreachable();
      expect(reported.verifying).toBeUndefined();
      const subject = { service: 'shop', nodeId: 'n1', symptom: 'it failed', command: 'deploy' };
      const { blames, seen, next, overload } = judge({ ...hostEvidenceOf(reported), ...subject });
      return blames === 'external' ? `${seen}; ${next}` : `blocked${overload ? ` for ${overload}` : ''}`;
    },
  };
}

const checks = (...problems: string[]) => problems.map((problem) => ({ problem }));

describe('the database of a release that fails', () => {
  it.each<[string, string[], RegExp]>([
    ['runs', ['', ''], /^blocked$/],
    [
      'is back before the failure',
      ['', down, '', ''],
      /PostgreSQL of shop was down.*claudecluster logs shop --process postgres/,
    ],
    ['was down from the beginning', [down, ''], /was down/],
    ['is busy with its commands', ['', busy], /^blocked$/],
    ['runs out of connections', ['', tooManyConnections, down], /^blocked for connections$/],
    ['had no connection left before', [tooManyConnections, tooManyConnections], /was down.*too many/],
  ])('%s', async (_, problems, verdict) => {
    const { run, fail } = setUp();
    await run(checks(...problems));
    expect(await fail(crash)).toMatch(verdict);
  });

  it('is checked once more after the failure', async () => {
    const { run, fail } = setUp();
    await run(checks(''));
    expect(await fail(crash, { problem: down })).toMatch(/was down/);
  });

  it('is killed for the memory that the release has made it use', async () => {
    const { run, fail, surroundings } = setUp();
    await run([{}, { rest: 400 }, { rest: 0, kills: 1, problem: down, wasKilledForMemory: true }]);
    expect([await fail(crash), surroundings.hasOverloaded('u1')]).toEqual(['blocked for memory', true]);
  });

  it.each<[string, string[], object, RegExp]>([
    ['quickly', [down, ''], late, /^blocked$/],
    ['slowly', [down, down, down, ''], late, /took 3s of `ready`/],
    ['slowly, before a crash', [down, down, down, ''], crash, /^blocked$/],
    ['never', [down, down], crash, /had not started yet/],
  ])('starts for this deployment %s', async (_, problems, how, verdict) => {
    const { run, fail } = setUp({ hadDatabase: false });
    await run(checks(...problems));
    expect(await fail(how)).toMatch(verdict);
  });

  it.each<[string, string, WhyCode, RegExp]>([
    ['after the first exit of the release', down, 'exit', /was down during the trial/],
    ['after the release was killed', down, 'signal', /was down during the trial/],
    ['before that exit', '', 'exit', /^blocked$/],
    ['while the release waits for its first start', down, 'restarting', /^blocked$/],
    ['while systemd holds that start back', down, 'other', /^blocked$/],
  ])('starts for this deployment, and is ready %s', async (_, problem, whyCode, verdict) => {
    const { run, exit, fail } = setUp({ hadDatabase: false });
    await run(checks(down, problem));
    await exit(whyCode);
    expect(await fail(crash, { problem: '' })).toMatch(verdict);
  });

  it.each<[string, string | undefined]>([
    ['', undefined],
    [down, `the PostgreSQL of shop was down: ${down}`],
    [tooManyConnections, undefined],
  ])('reports "%s" under `watch`', async (problem, excuse) => {
    const { run, commit, surroundings } = setUp({ manifest: { watchMs: 600_000 } });
    await run(checks(''));
    commit();
    await run(checks('', problem, ''), 2_000);
    const { crashFacts } = surroundings.complete({ lastRollback: null });
    expect(findExcuse('shop', { ...crashFacts, watch: {} })?.seen).toBe(excuse);
  });
});

describe('the memory of two releases side by side', () => {
  const excused = /out of memory while both releases ran.*`overlap: false`/;
  it.each<[string, object[], object, RegExp]>([
    ['excuses a release of the same size', [{ own: 130 }], killedByHost, excused],
    ['excuses a kill that only the kernel explains', [{ kills: 1 }], killed, excused],
    ['excuses a release whose old process was killed', [{ kills: 1, old: 0 }], late, excused],
    ['excuses a release that is slow on a full host', [{ available: 10 }], late, excused],
    ['blocks a release that exits on a full host', [{ available: 10 }], crash, /^blocked$/],
    ['blocks a kill that the kernel did not count', [{}], killed, /^blocked$/],
    ['blocks a leak', [{ own: 300 }, { own: 0 }], killedByHost, /^blocked$/],
    ['blocks a leak that takes the database down', [{ own: 300, kills: 1, problem: down }], late, /^blocked$/],
    ['blocks a leak of another process', [{ rest: 300 }], killedByHost, /^blocked$/],
    ['blocks a kill at the limit', [{ kills: 1 }], { ...killed, outOfMemory: { cause: 'limit' } }, /^blocked$/],
  ])('%s', async (_, changes, how, verdict) => {
    const { run, fail } = setUp();
    await run([{}, ...changes]);
    expect(await fail(how)).toMatch(verdict);
  });

  it('blocks a release that it has not measured throughout', async () => {
    const { run, fail } = setUp();
    await run([{}, {}], 6_000);
    expect(await fail(killedByHost)).toBe('blocked');
  });
});
