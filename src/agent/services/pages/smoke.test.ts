import { mkdirSync, mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { steppedClock } from '../../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../../test/support/temp.ts';
import { specOf } from '../../../guard/service/files.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import type { SmokeScope } from '../../../ports/smoke.ts';
import { createServiceBase } from '../../../services/base-directory.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import type { PageResponse } from './page-request.ts';
import { createSmokeTests, type SmokeDeps, type SmokeOrder } from './smoke.ts';

const root = tempDir('smoke');
const none: PageResponse = { status: null, end: 'stalled' };
const cut: PageResponse = { status: 200, end: 'cut' };
const silent: PageResponse = { status: 200, end: 'stalled' };
/** Every request takes 45 s until one has completed. */
const slow: PageResponse = { status: 200, end: 'whole' };
const worked = [{ page: '/', status: 200, end: 'whole' } as const];
/** The last one repeats. */
type Answers = (number | PageResponse)[];

/** A new process runs beside an old one. */
async function setUp(
  ofOld: Answers,
  ofNew: Answers,
  more: Partial<ServiceSpec> = {},
  scope: SmokeScope = 'all',
  ordered: Partial<SmokeOrder> = {},
) {
  const own = mkdtempSync(join(root, 'n'));
  const base = join(own, 'shop');
  mkdirSync(join(own, 'data'));
  createServiceBase(base);
  const release = addServiceRelease(base, { v: 2, domain: ['shop.test'], port: null, readyMs: 60_000, ...more });
  const running = { state: 'running', why: '', startedAtMs: 0 } as const;
  const beside = { ...running, release, incarnation: 'new', port: 2, updateId: 'd1', secrets: '' };
  const listener = { owner: 'service' };
  const old = { listensAtMs: 0 };
  const host = {
    baseOf: () => base,
    process: () => ({ ...running, incarnation: 'old', port: 1 }),
    beside: () => beside,
    listener: async (_: string, port: number) =>
      port === 1 && clock.nowMs() < old.listensAtMs ? { owner: 'nobody' } : listener,
    note: () => {},
  } as unknown as ServiceHost;
  const clock = steppedClock();
  const asked: string[] = [];
  const requestPage: SmokeDeps['requestPage'] = async ({ port, page, timeoutMs }) => {
    const [who, answers] = port === 1 ? ['old', ofOld] : ['new', ofNew];
    asked.push(`${who} ${page}`);
    const answer = (answers.length > 1 ? answers.shift() : answers[0]) ?? none;
    if (typeof answer === 'number') return { status: answer, end: 'whole', excerpt: ['body: s3cret'] };
    if (answer === slow) return clock.sleep(Math.min(timeoutMs, 45_000)).then(() => (timeoutMs < 45_000 ? none : slow));
    if (answer.end === 'stalled') await clock.sleep(timeoutMs);
    return answer;
  };
  const newDaemon = () => createSmokeTests({ own, bootId: 'b', clock, host, requestPage });
  const tests = newDaemon();
  const order = async () =>
    (await tests.prepare('shop', { updateId: 'd1', release, secrets: '', scope, inPlace: false, ...ordered }))();
  await order();
  /** Returns what a passed health check says 70 s after the first one. */
  const check = async (daemon = tests, passed = true): Promise<string> => {
    const once = () => daemon.afterCheck('shop', beside, specOf(base, release) as ServiceSpec, passed);
    await Promise.all([once(), clock.pass(70_000)]);
    return (await once())?.seen ?? '';
  };
  return { own, tests, order, check, asked, beside, listener, old, newDaemon };
}

describe('a smoke test', () => {
  it.each<[string, Answers, Answers, string]>([
    ['a 5xx', [302], [500], 'GET / got status 500'],
    ['a lasting 503', [200], [503], 'GET / got status 503'],
    ['a cut response', [200], [cut], 'GET / got status 200 with a cut body'],
    ['a body that never ends', [200], [silent], 'GET / got status 200 with an unfinished body'],
    ['no response', [200], [none], 'GET / got no response'],
    ['a 5xx in place of a silent stream', [silent], [500], 'GET / got status 500'],
  ])('fails a release for %s', async (_, ofOld, ofNew, seen) => {
    const { check, tests } = await setUp(ofOld, ofNew);
    expect([await check(), tests.report('shop')?.previous]).toEqual([seen, undefined]);
  });

  it.each<[string, Answers, Answers]>([
    ['is slow at first', [200], [none, none, 200]],
    ['fails for 4 s', [200], [500, 500, 500, 500, 200]],
    ['says 503 for 20 s', [200], [...Array(20).fill(503), 200]],
    ['turns to 404', [200], [404]],
    ['failed before', [500], [500]],
    ['did not exist before', [404], [500]],
    ['is a long poll in both releases', [none], [none]],
    ['is a silent stream in both releases', [silent], [silent]],
  ])('passes a release whose / %s', async (_, ofOld, ofNew) => {
    expect(await (await setUp(ofOld, ofNew)).check()).toBe('');
  });

  it.each<[Partial<ServiceSpec>, SmokeScope, string[]]>([
    [{}, 'all', ['new /']],
    [{ smoke: false }, 'all', []],
    [{ smoke: ['/login'] }, 'all', ['new /', 'new /login']],
    [{ smoke: ['/login'] }, 'listed', ['new /login']],
  ])('with %j and the scope %s requests %j, also if it is ordered twice', async (spec, scope, requests) => {
    const { check, order, asked } = await setUp([200], [200], spec, scope);
    await check().then(order);
    expect([await check(), asked]).toEqual(['', requests]);
  });

  it('needs less than 400 from a listed page, whatever the old process answers', async () => {
    expect(await (await setUp([404], [404], { smoke: ['/'] })).check()).toBe('GET / got status 404');
  });

  it.each([
    [20_000, 'GET / got status 500'],
    [Number.POSITIVE_INFINITY, ''],
  ])('waits within `ready` for an old process that listens after %d ms, as after a reboot', async (atMs, seen) => {
    const { check, old } = await setUp([200], [500]);
    old.listensAtMs = atMs;
    expect(await check()).toBe(seen);
  });

  it('notices that the old process has begun to fail too', async () => {
    const { check, tests } = await setUp([200, 500], [500]);
    await check();
    expect(tests.report('shop')).toMatchObject({ state: 'failed', previous: 'fails' });
  });

  it.each([
    [300_000, ''],
    [30_000, 'GET / got no response'],
  ])('with a `ready` of %i ms says %j about a first page that takes 45 s', async (readyMs, seen) => {
    expect(await (await setUp([200], [slow], { readyMs })).check()).toBe(seen);
  });

  it.each<[Answers, Answers, object]>([
    [[500], [500], { state: 'failed', previous: 'fails', lostPage: '/' }],
    [[200], [500], { state: 'failed', lostPage: '/' }],
    [[500], [500, 200], { state: 'passed', tested: [{ page: '/', status: 200, end: 'whole' }] }],
  ])('of a page that worked before the migration, and now gets %j and %j, reports %j', async (ofOld, ofNew, found) => {
    const { check, tests } = await setUp(ofOld, ofNew, {}, 'listed', { worked });
    await check();
    expect({ ...tests.report('shop'), failure: undefined }).toEqual({ updateId: 'd1', ...found });
  });

  it('finds such a page in a process that never becomes healthy, and the next daemon knows it', async () => {
    const { check, tests, newDaemon } = await setUp([500], [500], {}, 'all', { worked });
    await check(tests, false).then(() => check(tests, false));
    expect(newDaemon().report('shop')).toMatchObject({ state: 'due', lostPage: '/' });
  });

  it('that failed in place is repeated with the previous release, also by the next daemon', async () => {
    const { check, newDaemon, beside } = await setUp([200], [500], {}, 'all', { inPlace: true });
    await check();
    const next = newDaemon();
    expect(next.report('shop')?.previous).toBe('awaited');
    Object.assign(beside, { release: 'previous', updateId: null });
    await check(next);
    expect(newDaemon().report('shop')?.previous).toBe('fails');
  });

  it('that failed beside begins again when its deployment restarts in place', async () => {
    const { check, tests, beside } = await setUp([200], [500]);
    await check();
    (await tests.prepare('shop', { updateId: 'd1', release: beside.release, scope: 'all', inPlace: true }))();
    expect(tests.report('shop')).toEqual({ updateId: 'd1', state: 'due' });
  });

  it('outlasts its daemon, and stores no part of a response', async () => {
    const { check, newDaemon, own } = await setUp([200], [500]);
    expect(await check(newDaemon())).toBe('GET / got status 500');
    expect(newDaemon().report('shop')?.failure).toMatchObject({ attempts: 6, gotBefore: 'status 200' });
    expect(readFileSync(join(own, 'data/smoke-shop.json'), 'utf8')).not.toContain('s3cret');
  });

  it('sends nothing to the port of another program, and does not pass', async () => {
    const { check, listener, asked } = await setUp([200], [200]);
    listener.owner = 'other';
    expect([await check(), asked]).toEqual(['waiting for a good response to GET /', []]);
  });

  it.each([{ updateId: 'd2' }, { release: 'other' }, { secrets: 'other' }])(
    'ignores a process with %j',
    async (other) => {
      const { check, beside, asked } = await setUp([200], [500]);
      Object.assign(beside, other);
      expect([await check(), asked]).toEqual(['', []]);
    },
  );
});
