import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { createRandom } from '../../../../sim/world/random.ts';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { InstanceFindings } from '../../../ports/conditions.ts';
import { byKind } from '../../../services/databases.ts';
import { collationMarkIn } from '../../../services/postgres.ts';
import type { HostDatabases, RequestEntry } from '../../../services/service-host.ts';
import { type Crashes, createFindings, type Observed } from './findings.ts';

const check = vi.hoisted(() => ({ problem: '', wasKilledForMemory: false }));
vi.mock('./database-probe.ts', async (original) => ({
  ...(await original<object>()),
  createDatabaseProbe: () => async () => ({ ...check }),
}));

const [minute, hour, day] = [60, 3_600, 86_400];
const wordOf = (n: number): string => n.toString(26).replace(/\d/g, (digit) => 'qrstuvwxyz'.charAt(Number(digit)));

const quickRequest = { method: 'GET', path: '/', query: '', handledBy: 'instance', kind: 'other', durationMs: 20 };

/** Times are in seconds. `changes` has each value that a heartbeat would write to the store. */
function setUp(unexplainedKills?: () => number) {
  const findingsDir = tempDir('findings');
  onTestFinished(() => removeDir(findingsDir));
  Object.assign(check, { problem: '', wasKilledForMemory: false });
  let [now, bootedAt] = [0, 0];
  const clock = { nowMs: () => (now - bootedAt) * 1_000, wallIso: () => new Date(now * 1_000).toISOString() } as Clock;
  const spec = { health: { kind: 'http', path: '/up' }, database: 'postgres' };
  const instance = { state: 'healthy', onTrial: false, installed: 'a', secrets: '', site: {}, spec } as Observed;
  const pids = [1];
  const database: HostDatabases = {
    port: () => 1,
    processes: () => pids,
    memoryKills: () => 0,
    marks: () => findingsDir,
  };
  const start = () =>
    createFindings({ host: { databases: byKind(() => database), unexplainedKills }, clock, findingsDir }, 'shop');
  let findings = start();
  const [crashes, changes]: [Crashes, InstanceFindings[]] = [[], []];
  return {
    ...{ instance, crashes, changes, clock, findingsDir },
    pids,
    findings: () => findings,
    reboot() {
      bootedAt = now;
      crashes.length = 0;
      findings = start();
    },
    ask(status: number, path = '/', handledBy = 'instance', release = instance.installed) {
      findings.hear({ ...quickRequest, path, status, handledBy } as RequestEntry, release);
    },
    wait(seconds: number, status: number, request: Partial<RequestEntry> = {}) {
      const entry = { ...quickRequest, ...request, status, durationMs: seconds * 1_000 };
      findings.hear(entry as RequestEntry, instance.installed);
    },
    async pass(seconds: number, act?: (second: number) => unknown, every = 1) {
      for (let second = 0; second < seconds; second += 1, now += 1) {
        if (now % 10 === 0) {
          const found = findings.observe(instance, crashes);
          if (JSON.stringify(found) !== JSON.stringify(changes.at(-1) ?? {})) changes.push(found);
          await Promise.resolve();
        }
        if (second % every === 0) act?.(second);
      }
    },
  };
}
type Ask = ReturnType<typeof setUp>['ask'];
const times = (count: number, act: (n: number) => void): void => {
  for (let n = 0; n < count; n += 1) act(n);
};
const errors = { errors: expect.anything() };

describe('requests that keep failing', () => {
  it.each<[string, number, number, (ask: Ask, status: number, second: number) => unknown]>([
    ['a busy site', 1, 90, (ask, status) => ask(status)],
    ['pages that never worked', 1, 90, (ask, status, second) => ask(status, `/orders/${second}`)],
    ['a tenth of a busy site', 1, 90, (ask, status) => times(10, (n) => (n ? ask(200) : ask(status, '/pay')))],
    ['one visitor a minute', minute, 270, (ask, status) => [ask(status), ask(404, '/favicon.ico'), ask(200, '/up')]],
  ])('are written once, and once more after the fix: %s', async (_, every, within, visit) => {
    const { pass, ask, changes } = setUp();
    await pass(within, (second) => visit(ask, 500, second), every);
    expect(changes).toEqual([errors]);
    await pass(hour, (second) => visit(ask, 500, second), every);
    await pass(50, (second) => visit(ask, 200, second), every);
    expect(changes).toEqual([errors]);
    await pass(30 + 2 * every, (second) => visit(ask, 200, second), every);
    expect(changes).toEqual([errors, {}]);
  });

  it.each<[string, Partial<Observed>, (ask: Ask, second: number) => unknown]>([
    ['a few among many', {}, (ask, second) => ask(second % 25 ? 200 : 500)],
    ['a short burst', {}, (ask, second) => times(20, () => ask(second < 50 ? 500 : 200))],
    ["a scanner's pages", {}, (ask, second) => [ask(500, `/${wordOf(second)}`), ask(500, '/.env'), ask(501, '/dav')]],
    ['cancelled', {}, (ask) => ask(499)],
    ['maintenance', {}, (ask) => ask(503, '/', 'maintenance')],
    ["another host's", {}, (ask) => ask(500, '/', 'peer')],
    ["a canary's", {}, (ask) => ask(500, '/', 'instance', 'b')],
    ["a trial's", { onTrial: true }, (ask) => ask(500)],
    ["a stopped service's", { state: 'stopped' }, (ask) => ask(503, '/', 'unavailable')],
  ])('are not those that are %s', async (_, change, visit) => {
    const { pass, ask, changes, instance } = setUp();
    Object.assign(instance, change);
    await pass(hour, (second) => visit(ask, second));
    expect(changes).toEqual([]);
  });

  it('outlast silence, scanners, health checks and a reboot', async () => {
    const { pass, ask, changes, reboot } = setUp();
    await pass(2 * minute, () => ask(500));
    await pass(hour, () => ask(200, '/about'), 10 * minute);
    reboot();
    await pass(8 * hour, () => [ask(404, '/admin'), ask(200, '/up'), ask(200, '/robots.txt')], minute);
    expect(changes).toEqual([errors]);
  });

  it.each([
    [0.1, 1],
    [0.6, minute],
  ])('do not flap if a share of %s fails, with a request every %s s', async (share, every) => {
    const [{ pass, ask, changes }, random] = [setUp(), createRandom(1)];
    await pass(6 * hour, () => ask(random.chance(share) ? 500 : 200), every);
    expect(changes).toEqual([errors]);
  });

  it.each<[Partial<Observed>, number]>([
    [{ state: 'stopped' }, 10],
    [{ site: undefined }, 10],
    [{ installed: 'b' }, 11 * minute],
    [{}, day + minute],
  ])('end without a visitor after %j within %s s', async (change, within) => {
    const { pass, ask, changes, instance } = setUp();
    await pass(2 * minute, () => ask(500));
    Object.assign(instance, change);
    await pass(within);
    expect(changes).toEqual([errors, {}]);
  });
});

describe('pages that hang', () => {
  it.each<[string, Partial<RequestEntry>, number]>([
    ['the home page', {}, 0],
    ['a page in a browser', { path: '/events', kind: 'navigation' }, 1],
    ['an API', { path: '/graphql', method: 'POST' }, 3],
    ['a form in a browser that never answered', { path: '/events/7/book', method: 'POST', kind: 'navigation' }, 0],
    ["a script's form that never answered", { path: '/checkout', method: 'POST', kind: 'form' }, 0],
    ["a script's form that answered once", { path: '/checkout', method: 'POST', kind: 'form' }, 1],
  ])('are found after five visits to a quiet site, until they answer again: %s', async (_, request, answers) => {
    const { pass, wait, changes, reboot } = setUp();
    times(answers, () => wait(0.1, 200, request));
    await pass(day);
    await pass(25 * minute, () => wait(15, 499, request), 5 * minute);
    reboot();
    await pass(hour);
    expect(changes).toEqual([{ errors: { requests: 5, failures: 5, hung: 5 } }]);
    await pass(3 * minute, () => wait(0.1, 200, request), minute);
    expect(changes).toEqual([errors, {}]);
  });

  it.each<[RequestEntry['kind'], string, number, number]>([
    ['navigation', 'give up', 15, 499],
    ['form', 'give up', 15, 499],
    ['navigation', 'wait for the 504', 300, 504],
    ['form', 'wait for the 504', 300, 504],
  ])('include a checkout (%s) that is half of all requests, if its visitors %s', async (kind, _, seconds, status) => {
    const { pass, ask, wait, changes } = setUp();
    await pass(90, () => [ask(200), wait(seconds, status, { path: '/checkout', method: 'POST', kind })]);
    expect(changes).toEqual([errors]);
  });

  it.each(['navigation', 'form'] as const)('include a payment (%s) that usually takes seconds', async (kind) => {
    const { pass, wait, changes } = setUp();
    const payment = { path: '/pay', method: 'POST', kind };
    wait(15, 499, payment);
    wait(4, 303, payment);
    await pass(90, () => wait(15, 499, payment));
    expect(changes).toEqual([errors]);
  });

  it('do not include a long poll with form data that ends with 408', async () => {
    const { pass, wait, changes } = setUp();
    const poll = { path: '/inbox', method: 'POST', kind: 'form' } as const;
    await pass(hour, (second) => (second % 30 === 25 ? wait(25, 408, poll) : wait(15, 499, poll)));
    expect(changes).toEqual([]);
  });

  it('are found if each visitor opens another page', async () => {
    const { pass, wait, changes } = setUp();
    const visit = (second: number) => wait(15, 499, { path: second ? `/${wordOf(second)}` : '/', kind: 'navigation' });
    await pass(5 * minute, visit, minute);
    expect(changes).toEqual([errors]);
  });

  it('are found among pages that work, and after a crawler', async () => {
    const { pass, ask, wait, changes } = setUp();
    await pass(hour, (second) => [ask(200, '/pay'), ask(200, `/${wordOf(second)}`)]);
    await pass(90, (second) =>
      times(10, (n) => (n ? ask(200, `/${wordOf(10 * second + n)}`) : wait(11, 499, { path: '/pay' }))),
    );
    expect(changes).toEqual([errors]);
  });

  it.each<[string, Partial<RequestEntry>, number[]]>([
    ['a report that was never quick', { kind: 'navigation' }, [8]],
    ['a long poll that had news at first', {}, [0]],
    ['a long poll that has answered late', {}, [0, 0, 0, 25, 0, 0, 0]],
    ['a long poll by its name', { query: 'EIO=4&transport=polling' }, [0, 0, 0]],
    ['a form that is slow by design', { method: 'POST', kind: 'navigation' }, [40]],
    ['a long poll of GraphQL or JSON-RPC', { path: '/graphql', method: 'POST' }, []],
    ['a long poll with form data that has answered late', { method: 'POST', kind: 'form' }, [0, 25]],
    ["Rails' MessageBus", { path: '/message-bus/5f1c/poll', method: 'POST', kind: 'form' }, []],
    ['a long poll like that of Telegram', { path: '/bot1:a/getUpdates', method: 'POST', kind: 'form' }, []],
    ['BOSH with the type of a form', { path: '/http-bind', method: 'POST', kind: 'form' }, []],
    ['a slow upload', { method: 'POST', kind: 'upload' }, []],
  ])('do not include %s', async (_, request, answers) => {
    const { pass, wait, changes } = setUp();
    for (const seconds of answers) wait(seconds, 200, { path: '/inbox', ...request });
    await pass(hour, () => wait(30, 499, { path: '/inbox', ...request }), 10);
    expect(changes).toEqual([]);
  });
});

it.each([
  [1, 1 / 600],
  [2, 1 / minute],
  [3, 0.2],
  [4, 2],
])(
  'a healthy week with scanners, deployments and waiting clients has no finding: seed %s',
  { timeout: 120_000 },
  async (seed, perSecond) => {
    const [{ pass, ask, wait, changes, instance, reboot }, random] = [setUp(), createRandom(seed)];
    const visitors = (share: number, handledBy?: string, release?: string) => (): void =>
      times(Math.floor(perSecond + random.next()), () => {
        const status = random.chance(share) ? 500 : random.pick([200, 200, 200, 200, 302, 304, 404, 499]);
        ask(status, random.pick(['/', '/cart', '/orders/7']), handledBy, release);
      });
    const usual = visitors(0.01);
    const during = async (change: Partial<Observed>, seconds: number, act: () => void): Promise<void> => {
      const before = { ...instance };
      Object.assign(instance, change);
      await pass(10 * Math.ceil(seconds / 10), act);
      Object.assign(instance, before);
    };
    const scan = (statuses: number[]) => () =>
      pass(10 * random.int(1, 60), (second) => {
        usual();
        ask(random.pick(statuses), random.pick([`/${wordOf(second)}`, '/wp-login.php', '/.git/config']));
      });
    /** The path answers quickly at first. Then clients use it in another way for ten minutes. */
    const use = (quick: Partial<RequestEntry>, visit: () => [number, number, Partial<RequestEntry>?]) => () => {
      times(20, () => wait(0.1, 200, quick));
      return pass(10 * minute, () => {
        usual();
        const [seconds, status, change] = visit();
        if (random.chance(0.3)) wait(seconds, status, { ...quick, ...change });
      });
    };
    const longPolls = [
      use({ path: '/inbox' }, () => [random.int(0, 30), random.pick([200, 204, 499])]),
      use({ path: '/chat' }, () => (random.chance(0.5) ? [0.1, 200] : [30, 499])),
      use({ path: '/news', method: 'POST', kind: 'form' }, () => (random.chance(0.5) ? [0.1, 200] : [30, 499])),
      use({ path: '/jobs' }, () => [60, 499, { query: 'index=7' }]),
      use({ path: '/poll' }, () => [30, 499]),
    ];
    const streams = [
      use({ path: '/feed' }, () => [random.int(10, 300), 499, { kind: 'stream' }]),
      use({ path: '/live' }, () => [random.int(0, hour), random.pick([101, 200])]),
    ];
    const slowUploads = use({ path: '/photos', method: 'POST' }, () => [random.int(10, 300), 499, { kind: 'upload' }]);
    const impatientTyping = use({ path: '/search', query: 'q=a' }, () => [3 * random.next(), 499]);
    const events = [
      ...longPolls,
      ...streams,
      slowUploads,
      impatientTyping,
      scan([404, 404, 400, 500]),
      scan([500]),
      () => during({ onTrial: true, installed: 'bad' }, random.int(10, 120), visitors(1)),
      () => pass(5 * minute, visitors(1, 'instance', 'canary')),
      () => pass(10 * minute, visitors(1, 'maintenance')),
      () => during({ state: 'stopped' }, 5 * minute, visitors(1, 'unavailable')),
      async () => {
        instance.installed = random.hex(4);
        await during({ onTrial: true, state: 'starting' }, random.int(5, 60), visitors(1, 'unavailable'));
      },
      async () => {
        check.problem = 'it is not running';
        await pass(10, visitors(1));
        check.problem = '';
      },
      reboot,
    ];
    for (let hours = 0; hours < 7 * 24; hours += 1) {
      await pass(hour, usual);
      await random.pick(events)();
    }
    expect(changes).toEqual([]);
  },
);

describe('a database', () => {
  it('has a changed collation until it runs without the mark, also through a reboot', async () => {
    const { pass, changes, reboot, findingsDir, pids } = setUp();
    writeFileSync(collationMarkIn(findingsDir), '');
    await pass(minute);
    rmSync(collationMarkIn(findingsDir));
    pids.pop();
    reboot();
    await pass(minute);
    expect(changes).toEqual([{ collationChanged: true }]);
    pids.push(2);
    await pass(minute);
    expect(changes[1]).toEqual({});
  });

  it('is down once, through other reasons, a crash loop and a reboot', async () => {
    const { pass, changes, reboot } = setUp();
    await pass(10);
    check.problem = 'stopped';
    await pass(70);
    expect(changes).toEqual([{ databaseDown: 'stopped' }]);
    reboot();
    await pass(hour, (second) => Object.assign(check, { problem: second % 30 < 20 ? 'recovering' : '' }));
    expect(changes).toHaveLength(1);
    await pass(40);
    expect(changes[1]).toEqual({});
  });

  it.each<[Partial<Observed>, number]>([
    [{}, 25],
    [{ state: 'stopped' }, hour],
    [{ state: 'starting' }, hour],
    [{ onTrial: true }, hour],
    [{ spec: {} as Observed['spec'] }, hour],
  ])('of an instance with %j may be away for %s s', async (change, seconds) => {
    const { pass, changes, instance } = setUp();
    Object.assign(instance, change);
    check.problem = 'stopped';
    await pass(seconds);
    check.problem = '';
    await pass(minute);
    expect(changes).toEqual([]);
  });
});

describe('a kill for memory', () => {
  const why = 'out of memory';

  it('ends ten minutes after the last one, despite other crashes and a reboot', async () => {
    const { pass, changes, crashes, clock, reboot, findingsDir } = setUp();
    for (const whyCode of ['out-of-memory', 'out-of-memory', 'exit'] as const) {
      crashes[0] = {
        process: 'web',
        crashes: { atMs: [clock.nowMs()], why: whyCode === 'exit' ? 'exit code 1' : why, whyCode },
      };
      await pass(4 * minute);
    }
    reboot();
    await pass(2 * minute);
    expect(changes).toEqual([{ memoryKill: { process: 'web', why } }]);
    await pass(10);
    expect([changes[1], readdirSync(findingsDir)]).toEqual([{}, []]);
  });

  it("is told from another SIGKILL by the kernel's count, where systemd cannot tell", async () => {
    let kills = 0;
    const { pass, changes, crashes, clock } = setUp(() => kills);
    for (const [secondsBefore, found] of [
      [3 * minute, 0],
      [10, 1],
    ] as const) {
      kills += 1;
      await pass(secondsBefore);
      crashes[0] = { process: 'web', crashes: { atMs: [clock.nowMs()], why: 'killed by SIGKILL', whyCode: 'sigkill' } };
      await pass(10);
      expect(changes).toHaveLength(found);
    }
  });

  it('counts once for a run, however often its result is read', async () => {
    const { pass, changes, findings } = setUp();
    await pass(hour, () => findings().noteResult('1', 'a job', { why, whyCode: 'out-of-memory' }));
    expect(changes).toEqual([{ memoryKill: { process: 'a job', why } }, {}]);
  });

  it('in a database is found after a damaged file, and forgotten with the service', async () => {
    const { pass, changes, findings, findingsDir, reboot } = setUp();
    writeFileSync(join(findingsDir, 'shop.json'), '{"err');
    reboot();
    check.wasKilledForMemory = true;
    await pass(20);
    findings().forget();
    expect([changes[0]?.memoryKill?.process, readdirSync(findingsDir)]).toEqual(['the database', []]);
  });
});
