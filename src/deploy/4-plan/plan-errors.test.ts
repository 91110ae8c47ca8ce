import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, processSpec, runningShop, type World } from '../../../test/support/fake-services.ts';
import { paint } from '../../client/render/text.ts';
import { deployPlanLines } from '../../client/services/plan-text.ts';
import { liveShareLines } from '../../client/services/requests-text.ts';
import { deployReportOf } from '../../client/services/result.ts';
import { deployResultLines } from '../../client/services/result-text.ts';
import { fakeTrafficView } from '../../client/testing/services.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { Comparison } from '../../ports/traffic.ts';
import { currentTask } from '../../rollout/record.ts';
import type { DeployOptions } from '../service-api.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'], soakMs: 3_000 };
const counts = (requests: number, failures: number, before = { requests: 1_000, failures: 1 }): Comparison => ({
  seen: { requests, failures },
  before,
});
const textOf = (record: UpdateRecord) => deployResultLines(record).map((row) => paint(row, false));
const inTrial = (nodeId: string) => (record: UpdateRecord) => currentTask(record, nodeId).phase === 'trial';
const isWaiting = (record: UpdateRecord) => record.waiting?.code === 'operator';
const shares = (world: World) => [...world.hosts.values()].map((host) => host.report('shop').beside?.share ?? 0);
const countAll = (world: World, version: string, requests: Comparison) => {
  for (const host of world.hosts.values()) host.counts.set(version, requests);
};
const start = (world: World, options: DeployOptions = {}, spec = site) =>
  world.control.start({ ...world.upload('2', spec), options });

/** Returns the deployment just after the guard of h1 has rolled it back. */
async function failOnFirstHost(world: World, spec = site): Promise<UpdateRecord> {
  world.host('h1').counts.set('2', counts(212, 41));
  const record = await world.until(await start(world, {}, spec), inTrial('h1'));
  world.host('h1').failRequests('shop');
  return record;
}

describe('the requests of a deployment', () => {
  it.each([
    ['beside the old process', site],
    ['in place', { ...site, overlap: false as const }],
  ])('block a release that fails them %s, and the report has the figures', async (_, spec) => {
    const world = await runningShop(spec);
    const record = await world.until(await failOnFirstHost(world, spec));
    expect([record.outcome, record.deployment?.blocked, world.runs()]).toEqual(['rolled-back', true, '1 1 1']);
    expect(textOf(record).map((text) => text.replace(/ {2,}/, '|'))).toEqual(
      expect.arrayContaining([
        'h1|failed: 41 of 212 requests got 5xx (19 %; 1: 0.1 %)',
        '|traffic returned to 1 after 4s',
        'h2, h3|never served 2',
        expect.stringContaining('--again --ignore-errors'),
      ]),
    );
    expect(deployReportOf(record, 0, 0).requests).toEqual({ ...counts(212, 41), tooFew: false });
  });

  it.each([
    [200, 'Requests on trial: 600, of which 0 got 5xx (0 %; 1: 0.1 %).'],
    [4, 'Requests on trial: 12, of which 0 got 5xx (0 %; 1: 0.1 %). That is too few to judge the release.'],
    [0, 'Requests on trial: 0. That is too few to judge the release.'],
  ])('are reported after a commit with %i on each host', async (requests, text) => {
    const world = await runningShop(site);
    countAll(world, '2', counts(requests, 0));
    const advice = ' To have pages checked, list them under `smoke`.';
    expect(textOf(await world.deploy('2', site))).toContain(requests < 200 ? text + advice : text);
  });

  it('are followed by the pages of the smoke test if they were too few', async () => {
    const world = await runningShop(site);
    countAll(world, '2', counts(0, 0));
    const started = await start(world);
    const tested = [{ page: '/', status: 302, end: 'whole' as const }];
    world.host('h1').findings.smoke = { updateId: started.id, state: 'passed', tested };
    expect(textOf(await world.until(started)).join()).toContain('The smoke test checked / (status 302); list more');
  });

  it.each([
    [500, ['Warning: shop passes its health check, but GET / got status 500 on h1, h2, h3']],
    [404, []],
  ])('are replaced by one request for / in a first deployment, which commits with a %i', async (pageStatus, wanted) => {
    const world = fakeServices();
    for (const host of world.hosts.values()) Object.assign(host, { pageStatus });
    const record = await world.deploy('1', site);
    expect(record.outcome).toBe('committed');
    expect(textOf(record).flatMap((text) => text.match(/^Warning[^.]*/) ?? [])).toEqual(wanted);
  });

  it('are not judged in a first deployment, a rollback, a revert, with `errors: off` or with --ignore-errors', async () => {
    const world = fakeServices();
    const isJudged = () => world.host('h1').instance('shop').counted !== undefined;
    await world.deploy('1', site);
    const judged = { first: isJudged() };
    const note = (name: string) => Object.assign(judged, { [name]: isJudged() });
    await world.deploy('2', site);
    note('second');
    await world.run({ action: 'rollback' });
    note('rollback');
    await world.deploy('3', { ...site, errors: false });
    note('off');
    const ignored = await world.run({ ...world.upload('4', site), options: { ignoreErrors: true } });
    note('ignored');
    const record = await world.control.start({ ...world.upload('5', site), options: { canary: true } });
    await world.until(record, isWaiting);
    await world.updates.controlUpdate(record.id, 'revert', 'ann', '');
    await world.until(record);
    note('revert');
    expect(judged).toEqual({ first: false, second: true, rollback: false, off: false, ignored: false, revert: false });
    expect(deployReportOf(ignored, 0, 0).ignoreErrors).toBe(true);
  });

  it('decide on the host that has the most of them first', async () => {
    const world = await runningShop(site);
    for (const [nodeId, requests] of Object.entries({ h1: 3, h2: 0, h3: 900 })) {
      const tally = { requests, failures: 0 };
      world.host(nodeId).requests = () => ({ seen: tally, lastMinute: tally, before: tally });
    }
    expect((await world.deploy('2', site)).deployment?.provenBy).toBe('h3');
  });
});

describe('the report of a committed release', () => {
  it.each([
    ['warns if all pages have turned to 404', 100, 0, true],
    ['warns if all pages but one have', 40, 10, true],
    ['warns although scanners caused many before', 100, 400, true],
    ['says nothing about the usual 404s', 45, 400, false],
  ])('%s', async (_, clientErrors, before, warns) => {
    const world = await runningShop(site);
    countAll(world, '2', {
      seen: { requests: 100, failures: 0, clientErrors },
      before: { requests: 1_000, failures: 0, clientErrors: before, waiting: 0 },
    });
    const record = await world.deploy('2', site);
    const warning = `Warning: ${3 * clientErrors} of 300 requests got 404 or another 4xx (${clientErrors} %; 1: ${before / 10} %).`;
    expect([record.outcome, textOf(record).includes(warning)]).toEqual(['committed', warns]);
    expect(deployReportOf(record, 0, 0).requests?.more4xx).toBe(warns || undefined);
  });
});

describe.each([
  ['beside it', site],
  ['in place', { ...site, overlap: false as const }],
])('a release that replaces an unhealthy process %s', (_, spec) => {
  it('is compared with the other hosts, and stops there if it fails', async () => {
    const world = await runningShop(spec);
    const [none, before] = [counts(0, 0).seen, { requests: 500, failures: 1, waiting: 2 }];
    for (const host of world.hosts.values()) host.requests = () => ({ seen: none, lastMinute: none, before });
    const sick = world.host('h1');
    sick.broken.add('1');
    const activations: unknown[] = [];
    intercept(world, 'h1', 'activate', (request) => activations.push(request));
    const record = await world.until(await failOnFirstHost(world, spec));
    expect(activations).toMatchObject([{ judge: true, usual: { requests: 1_000, failures: 2, waiting: 4 } }]);
    expect([record.deployment?.blocked, world.runs()]).toEqual([true, 'unhealthy 1 1']);
  });

  it('is not judged if the service is down everywhere', async () => {
    const world = await runningShop(spec);
    for (const host of world.hosts.values()) host.broken.add('1');
    const record = await world.deploy('2', spec);
    expect(deployReportOf(record, 0, 0)).toMatchObject({ outcome: 'committed', requestsNotJudged: true });
    expect(textOf(record).join('\n')).toContain('Requests were not judged');
    expect([...world.hosts.values()].filter((host) => host.instance('shop').counted)).toEqual([]);
  });

  it('is judged if the only host was healthy when the deployment began', async () => {
    const single = { ...spec, hosts: { names: ['h1'], roles: [] } };
    const world = await runningShop(single);
    intercept(world, 'h1', 'stage', () => world.host('h1').broken.add('1'));
    countAll(world, '2', counts(200, 0));
    const record = await world.deploy('2', single);
    expect(record.tasks).toMatchObject([{ stateBefore: 'unhealthy', requests: counts(200, 0) }]);
  });

  it('stops at the first host where it fails, if only a worker was unhealthy there', async () => {
    const withWorker = { ...spec, processes: { worker: processSpec() } };
    const world = await runningShop(withWorker);
    world.host('h1').broken.add('1 worker').add('2');
    const { outcome, deployment, tasks } = await world.deploy('2', withWorker);
    expect([outcome, deployment?.blocked]).toEqual(['rolled-back', true]);
    expect(tasks.filter(({ phase }) => phase === 'committed')).toEqual([]);
  });
});

describe('a dependency that is down', () => {
  it('is not assumed for 5xx because a visitor cancels requests on another host', async () => {
    const world = await runningShop(site);
    const record = await failOnFirstHost(world);
    const seen = { requests: 5, failures: 0, abandoned: 50 };
    world.host('h2').requests = () => ({ seen, lastMinute: seen, before: { requests: 900, failures: 0, waiting: 1 } });
    expect((await world.until(record)).deployment?.blocked).toBe(true);
  });

  it('is named, and blocks nothing, if the previous release fails seconds after the rollback', async () => {
    const world = await runningShop(site);
    const { id } = await failOnFirstHost(world);
    await world.clock.pass(5_000);
    world.host('h1').findings.outageIn = id;
    const record = await world.until(await world.updates.getUpdate(id));
    expect(record.deployment?.blocked).toBeUndefined();
    expect(textOf(record).join('\n')).toContain('fails in the same way, so a dependency is probably down');
  });

  it.each([
    ['began to fail at the same time', 45, undefined],
    ['have always failed that often', 4_000, true],
  ])('is judged by the other hosts, which %s', async (_, failuresInHour, blocked) => {
    const world = await runningShop(site);
    const record = await failOnFirstHost(world);
    const seen = { requests: 200, failures: 40 };
    const before = { requests: 19_800, failures: failuresInHour - 40 };
    world.host('h2').requests = () => ({ seen, lastMinute: seen, before });
    expect((await world.until(record)).deployment?.blocked).toBe(blocked);
  });

  it('delays no report once the previous release is clearly fine', async () => {
    const world = await runningShop(site);
    world.host('h1').findings.requestsAfter = { requests: 80, failures: 0 };
    const record = await failOnFirstHost(world);
    const sinceMs = world.clock.nowMs();
    expect((await world.until(record)).deployment?.blocked).toBe(true);
    expect(world.clock.nowMs() - sinceMs).toBeLessThan(3_000);
  });
});

describe('a canary share', () => {
  async function sharing(options: DeployOptions = {}, spec = site) {
    const world = await runningShop(spec);
    const record = await world.until(await start(world, { canaryShare: 10, ...options }, spec), isWaiting);
    const ask = (action: 'pause' | 'resume' | 'abort' | 'revert') =>
      world.updates.controlUpdate(record.id, action, 'ann', '');
    return { world, record, ask };
  }

  it('lasts on all hosts until a resume, writes nothing meanwhile, and reports both releases', async () => {
    const { world, record, ask } = await sharing();
    for (let requests = 10; requests <= 100; requests += 10) {
      countAll(world, '2', counts(requests, 0, { requests: 9 * requests, failures: 1 }));
      await world.clock.pass(6_000);
    }
    expect([shares(world), world.runs()]).toEqual([[10, 10, 10], '1 1 1']);
    expect(await world.updates.getUpdate(record.id)).toEqual(record);
    await ask('resume');
    const ended = await world.until(record);
    expect([ended.outcome, world.runs(), shares(world)]).toEqual(['committed', '2 2 2', [0, 0, 0]]);
    expect(textOf(ended).map((text) => text.trim().replace(/ {2,}/g, '|'))).toEqual(
      expect.arrayContaining(['CANARY|CLIENTS|REQUESTS|5XX', '2|10 %|300|0 (0 %)', '1|90 %|2700|3 (0.1 %)']),
    );
  });

  it('shows the last minute of both releases while it lasts', async () => {
    const { record } = await sharing();
    const lastMinute = {
      requests: 50,
      failures: 1,
      perMinute: 50,
      errorPercent: 2,
      responseMs: { median: 8, p95: 40 },
    };
    const releases = [{ ...record.target, lastMinute, lastHour: lastMinute }];
    const rows = liveShareLines(record, { ...fakeTrafficView(), releases, silent: ['h3'] });
    expect(rows.map((row) => paint(row, false).trim().replace(/ {2,}/g, '|'))).toEqual([
      'LAST MINUTE|CLIENTS|REQUESTS|5XX|MEDIAN|P95',
      '2|10 %|50|1 (2 %)|8 ms|40 ms',
      '1|90 %|0|-|-|-',
      'without h3: no response',
    ]);
  });

  it('ends after --canary-for on a single host, and the plan counts that time', async () => {
    const spec = { ...site, hosts: { names: ['h1'], roles: [] } };
    const options = { canaryShare: 10, canaryMs: 20_000 };
    const plan = await runningShop(spec).then((one) => one.plan({ ...one.upload('2', spec), options }));
    expect(plan.expectedMs).toBeGreaterThan(20_000);
    expect(deployPlanLines(plan, { options }).map((row) => paint(row, false))[1]).toMatch(/10 % .* after 20s/);
    const { world, record } = await sharing(options, spec);
    await world.clock.pass(18_000);
    expect([shares(world)[0], world.runs()]).toEqual([10, '1 absent absent']);
    expect((await world.until(record)).outcome).toBe('committed');
  });

  it('outlasts --canary-for during a pause, and ends with one resume', async () => {
    const { world, record, ask } = await sharing({ canaryMs: 5_000 });
    await ask('pause');
    await world.clock.pass(20_000);
    expect([shares(world), (await world.updates.getUpdate(record.id)).canaryPassed]).toEqual([[10, 10, 10], false]);
    await ask('resume');
    expect((await world.updates.getUpdate(record.id)).canaryPassed).toBe(true);
    expect((await world.until(record)).outcome).toBe('committed');
  });

  it.each(['abort', 'revert'] as const)('ends with %s, which blocks nothing', async (action) => {
    const { world, record, ask } = await sharing();
    await ask(action);
    const { state, deployment } = await world.until(record);
    expect([state, deployment?.blocked, shares(world), world.runs()]).toEqual([
      'aborted',
      undefined,
      [0, 0, 0],
      '1 1 1',
    ]);
  });

  it('leaves the other hosts at once if it fails on one, while that one hashes its copy', async () => {
    const { world, record } = await sharing();
    world.host('h2').counts.set('2', counts(50, 20));
    world.host('h2').verdict = { verifying: true };
    world.host('h2').failRequests('shop');
    await world.clock.pass(3_000);
    expect(shares(world)).toEqual([0, 0, 0]);
    world.host('h2').verdict = {};
    const ended = await world.until(record);
    expect([ended.outcome, ended.deployment?.blocked]).toEqual(['rolled-back', true]);
    expect(textOf(ended).join('\n')).toMatch(/20 of 50 requests got 5xx.*\n.*traffic returned to 1/);
  });

  it.each([
    ['fails', {}, 'on all hosts together, 24 of 90 requests got 5xx (27 %; 1: 0.1 %)'],
    ['stays with --ignore-errors', { ignoreErrors: true }, undefined],
  ])('%s if only the sum of all hosts has too many errors', async (_, options, seen) => {
    const { world, record } = await sharing({ ...options, canaryMs: 10_000 });
    countAll(world, '2', counts(30, 8));
    const { failure, deployment } = await world.until(record);
    expect([failure?.seen, deployment?.blocked]).toEqual([seen, seen && true]);
  });

  it('is not judged by its sum while the serving release has too few requests to compare', async () => {
    const { world, record } = await sharing({ canaryShare: 99, canaryMs: 5_000 });
    countAll(world, '2', counts(30, 20, { requests: 1, failures: 0 }));
    expect((await world.until(record)).outcome).toBe('committed');
  });

  it('returns to a rebooted host, passes a silent one, and continues under a new leader', async () => {
    const { world, record, ask } = await sharing();
    world.elect('h2', 2);
    world.host('h1').instance('shop').beside = undefined;
    world.host('h3').online = false;
    await world.clock.pass(30_000);
    expect(shares(world).slice(0, 2)).toEqual([10, 10]);
    await ask('resume');
    expect([(await world.until(record)).outcome, world.runs()]).toEqual(['committed', '2 2 1']);
  });

  it('begins only after the releaseCommand', async () => {
    const world = await runningShop(site);
    const record = await start(world, { canaryShare: 10 }, { ...site, releaseCommand: ['migrate'] });
    await world.clock.pass(10_000);
    expect(shares(world)).toEqual([0, 0, 0]);
    for (const host of world.hosts.values()) for (const job of host.jobs.values()) job.state = 'succeeded';
    await world.until(record, isWaiting);
    expect(shares(world)).toEqual([10, 10, 10]);
  });

  it('stops, and blocks nothing, if a proxy never accepts it', async () => {
    const world = await runningShop(site);
    intercept(world, 'h2', 'share', () => Promise.reject(new ClusterError('unavailable', 'the proxy hangs')));
    const { failure, deployment } = await world.until(await start(world, { canaryShare: 10 }));
    expect([failure?.nodeId, deployment?.blocked, shares(world)]).toEqual(['h2', undefined, [0, 0, 0]]);
  });

  it.each([
    ['shop has no domain', {}, {}, {}],
    ['because it has a fixed `port`', site, { ...site, port: 3000 }, {}],
    ['no host serves a previous release', null, site, {}],
    ['the running release of shop has no domain', {}, site, {}],
    ['both --canary and --canary-share', site, site, { canary: true }],
  ])('is refused: %s', async (seen, before, spec, options) => {
    const world = before === null ? fakeServices() : await runningShop(before);
    const { refusals } = await world.plan({ ...world.upload('2', spec), options: { canaryShare: 10, ...options } });
    expect(refusals).toMatchObject([{ code: 'canary-share', seen: expect.stringContaining(seen) }]);
  });
});
