import { expect, it, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { nodeTrafficSchema, type ServiceTraffic } from '../../services/messages/traffic.ts';
import { newDefinition, noRelease } from '../model/definition.ts';
import { createTrafficViews, type TrafficDeps } from './traffic.ts';

const release = { buildHash: '1'.repeat(64), version: '1.0.0', gitCommit: '' };

function reportOf(requests: number, failures = 0, responses: number[] = [], service = 'shop'): ServiceTraffic {
  const counts = { requests, failures, responses };
  const periods = { lastMinute: counts, lastHour: { ...counts, requests: 2 * requests } };
  const releases = [{ ...release, ...periods, idleMs: 0 }];
  return {
    service,
    memoryBytes: 100,
    databaseMemoryBytes: 7,
    redisMemoryBytes: 7,
    ...periods,
    minutes: [null, counts, counts],
    releases,
  };
}

/** Every node claims both services in its heartbeat. "blog" is placed only on h1. */
function setUp(count: number, answer: (nodeId: string, hang: () => Promise<never>) => Promise<ServiceTraffic[]>) {
  const clock = steppedClock();
  const services = { shop: { release: release.buildHash }, blog: { release: release.buildHash } };
  const nodes = Array.from({ length: count }, (_, at) => ({ nodeId: `h${at + 1}`, status: 'active', services }));
  const definitions = vi.fn(async () => [
    { ...newDefinition('shop', '', null), releases: [{ ...noRelease, version: { ...noRelease.version, ...release } }] },
    { ...newDefinition('blog', '', null), hosts: { names: ['h1'], roles: [] } },
  ]);
  const asked: string[] = [];
  const agents: TrafficDeps['agents'] = ({ nodeId }) => ({
    call: vi.fn(),
    traffic(_, limits) {
      asked.push(nodeId);
      return answer(nodeId, () => clock.sleep(limits?.timeoutMs ?? 0).then(() => Promise.reject(new Error('timeout'))));
    },
  });
  const membership = { getAllNodes: async () => nodes as unknown as NodeInfo[] };
  const deps = { clock, store: memoryStore().store, definitions, agents, membership } as unknown as TrafficDeps;
  return { clock, nodes, asked, definitions, traffic: createTrafficViews(deps) };
}

it("a service's figures add up its hosts, and percentiles come from all their responses", async () => {
  const { traffic } = setUp(2, async (nodeId) => [
    nodeId === 'h1' ? reportOf(90, 0, [0, 90]) : reportOf(10, 5, [0, 0, 0, 10]),
  ]);
  const [view, ...others] = await traffic('shop');
  const lastMinute = {
    requests: 100,
    failures: 5,
    perMinute: 100,
    errorPercent: 5,
    responseMs: { median: 1.6, p95: 4 },
  };
  expect(others).toEqual([]);
  expect(view).toMatchObject({
    lastMinute,
    lastHour: { requests: 200, perMinute: 100 },
    memoryBytes: 200,
    databaseMemoryBytes: 14,
    redisMemoryBytes: 14,
    releases: [{ ...release, lastMinute }],
    hosts: [{ nodeId: 'h1' }, { nodeId: 'h2', lastMinute: { errorPercent: 50 } }],
    silent: [],
  });
  const point = { requests: 100, failures: 5, p95Ms: 4 };
  expect(view?.series.points).toEqual([...Array(58).fill(null), point, point]);
});

it('a host that is offline, hangs or runs an older release is named, and the others count', async () => {
  const { traffic, nodes, clock, asked } = setUp(4, async (nodeId, hang) => {
    if (nodeId === 'h2') throw new Error('unknown call');
    return nodeId === 'h3' ? hang() : [reportOf(7)];
  });
  Object.assign(nodes[3] ?? {}, { status: 'offline' });
  const views = traffic('shop');
  await clock.pass(2_000);
  expect(await views).toMatchObject([{ lastMinute: { requests: 7 }, silent: ['h2', 'h3', 'h4'] }]);
  expect(asked).not.toContain('h4');
});

it('a worker counts once, and only for the services that are placed on it', async () => {
  const claims = [reportOf(1), reportOf(1), reportOf(500, 500, [], 'blog'), reportOf(1, 0, [], 'other')];
  const { traffic } = setUp(2, async (nodeId) =>
    nodeId === 'h2' ? claims : [reportOf(0), reportOf(3, 0, [], 'blog')],
  );
  const views = await traffic();
  expect(views.map(({ service, lastMinute }) => [service, lastMinute.requests])).toEqual([
    ['shop', 1],
    ['blog', 3],
  ]);
});

it('a worker can neither rename a release nor push it off the list', async () => {
  const real = reportOf(1).releases[0] ?? expect.unreachable();
  const invented = Array.from({ length: 10 }, (_, at) => ({ ...real, buildHash: `${at}`.padEnd(64, 'f') }));
  const releasesOf = (nodeId: string) => (nodeId === 'h1' ? invented : [{ ...real, version: 'other', idleMs: 5 }]);
  const { traffic } = setUp(2, async (nodeId) => [{ ...reportOf(1), releases: releasesOf(nodeId) }]);
  expect((await traffic('shop'))[0]?.releases[0]).toMatchObject(release);
});

it.each([
  ['more failures than requests', reportOf(1, 2)],
  ['a negative count', reportOf(-1, -1)],
  ['a count that would overflow the sum', reportOf(2 ** 50)],
  ['too many buckets', reportOf(1, 0, Array(100).fill(1))],
  ['a bucket that is no count', reportOf(1, 0, [0.5])],
  ['a minute that is no object', { ...reportOf(1), minutes: ['1'] }],
  ['too many minutes', { ...reportOf(1), minutes: Array(61).fill(null) }],
])("a host's figures with %s are refused", (_, report) => {
  expect([reportOf(1), report].map((one) => nodeTrafficSchema.safeParse([one]).success)).toEqual([true, false]);
});

it('callers share one call to each host for a few seconds, but not a failure of the store', async () => {
  const { traffic, clock, asked, definitions } = setUp(2, async () => [reportOf(1)]);
  definitions.mockRejectedValueOnce(new Error('no quorum'));
  await expect(traffic()).rejects.toThrow('no quorum');
  await Promise.all([traffic(), traffic()]);
  await clock.pass(1_000);
  await traffic();
  expect(asked).toEqual(['h1', 'h2']);
  await clock.pass(2_000);
  await traffic();
  expect(asked).toHaveLength(4);
});

it('1,000 hosts that hang are not all asked at once, and the answer comes before the client gives up', async () => {
  const { traffic, clock, asked } = setUp(1_000, (_, hang) => hang());
  const done = vi.fn();
  void traffic('shop').then(([view]) => done(view?.silent.length));
  await clock.pass(0);
  expect(asked).toHaveLength(128);
  await clock.pass(6_000);
  expect(done).toHaveBeenCalledWith(1_000);
});

it('the lags of members are listed by host, also in the list of all services', async () => {
  const { traffic } = setUp(3, async (nodeId) => [{ ...reportOf(0), ...(nodeId !== 'h2' && { lag: 0 }) }]);
  expect((await traffic()).find(({ service }) => service === 'shop')?.lags).toEqual([
    { nodeId: 'h1', lag: 0 },
    { nodeId: 'h3', lag: 0 },
  ]);
});
