import { expect, it, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import type { TopRequest } from '../../ports/top.ts';
import type { HostTop, TopQuery } from '../../services/messages/top.ts';
import { type Definition, newDefinition, noRelease } from '../model/definition.ts';
import { readTop } from './top.ts';
import type { TrafficDeps } from './traffic.ts';

const use = (cores: number) => ({ cpuMs: cores * 60_000, peak: { cores, atMs: 60_000 }, memoryBytes: 100 });
const timed = { requests: 10, failures: 1, responses: [0, 10], totalMs: 20, longestMs: 2 };
const hung = { requests: 1, failures: 0, responses: [...Array(24).fill(0), 1], totalMs: 140_000, longestMs: 140_000 };

/** Every host claims both services. "blog" is placed only on h1. */
const answerOf = (shopCores: number, { withDetails }: TopQuery): HostTop => ({
  figures: {
    ...{ fromMs: 0, toMs: 60_000, observedMs: 60_000, cores: 2, memoryTotalBytes: 400, ...use(shopCores + 0.2) },
    processes: [
      { service: 'blog', process: 'web', ...use(0.2), diskWaitMs: 0 },
      { service: 'shop', process: 'web', ...use(shopCores), diskWaitMs: 0 },
    ],
    services: [
      { service: 'blog', ...use(0.2), ...timed },
      { service: 'shop', ...use(shopCores), ...timed },
    ],
  },
  ...(withDetails && {
    details: {
      queries: {
        fromMs: 0,
        totalMs: 1_000,
        activeMs: 4_000,
        slowest: [{ query: 'TABLE a', calls: 4, totalMs: 1_000 }],
      },
      pages: [
        { page: 'GET /', ...timed },
        { page: 'GET /export', ...hung },
      ],
    },
  }),
});

/** @param more what each host adds to its answer */
function top(request: TopRequest, more: Partial<HostTop> = {}, shop: Partial<Definition> = {}) {
  const services = { shop: { release: '1'.repeat(64) }, blog: { release: '1'.repeat(64) } };
  const nodes = ['h1', 'h2', 'h3', 'h4'].map((nodeId) => ({
    nodeId,
    status: nodeId === 'h4' ? 'offline' : 'active',
    services,
  }));
  const agents: TrafficDeps['agents'] = ({ nodeId }) => ({
    call: vi.fn(),
    async top(query) {
      if (nodeId === 'h3') throw new Error('it runs 0.9.0');
      return { ...answerOf(nodeId === 'h1' ? 0.5 : 1.5, query), ...more };
    },
  });
  const definitions = async () => [
    { ...newDefinition('shop', '', null), ...shop },
    { ...newDefinition('blog', '', null), hosts: { names: ['h1'], roles: [] } },
  ];
  const membership = { getAllNodes: async () => nodes };
  const deps = { clock: steppedClock(), store: memoryStore().store, definitions, agents, membership };
  return readTop(deps as unknown as TrafficDeps, request);
}

it('top compares the services of the hosts that run them, and names the hosts that it lacks', async () => {
  const view = await top({});
  expect(view).toMatchObject({
    hosts: [{ nodeId: 'h1', cpuPercent: 35, memoryPercent: 25 }, { nodeId: 'h2' }],
    services: [
      { service: 'shop', cores: 2, cpuPercent: 50, peak: { cpuPercent: 75 }, memoryBytes: 200, requests: 20 },
      { service: 'blog', cores: 0.2, cpuPercent: 10, requests: 10 },
    ],
    silent: [
      { nodeId: 'h3', why: 'it runs 0.9.0' },
      { nodeId: 'h4', why: 'it is offline' },
    ],
  });
  expect(view).not.toHaveProperty('details');
});

it("top of one service has each host's processes, its neighbours, and the pages of all hosts", async () => {
  expect(await top({ service: 'shop' })).toMatchObject({
    processes: [
      { nodeId: 'h2', process: 'web', cpuPercent: 75 },
      { nodeId: 'h1', cpuPercent: 25 },
    ],
    others: [{ service: 'blog' }, { service: 'blog' }],
    details: {
      queries: [
        { calls: 0, timePercent: 75 },
        { query: 'TABLE a', calls: 8, meanMs: 250, timePercent: 25 },
      ],
      pages: [
        { page: 'GET /export', p95Ms: 140_000, timePercent: 100 },
        { page: 'GET /', requests: 20, failures: 2 },
      ],
    },
  });
  expect(await top({ service: 'shop', withoutDetails: true })).not.toHaveProperty('details');
});

it('top counts the sessions that wait for a lock, but only on the hosts of their service', async () => {
  const { services } = await top({ withoutDetails: true }, { lockWaits: [{ service: 'blog', sessions: 3 }] });
  expect(services.map(({ service, lockWaits }) => [service, lockWaits])).toEqual([
    ['shop', undefined],
    ['blog', 3],
  ]);
});

it('top says that PostgreSQL is not running, if the service should have one on that host now', async () => {
  const release = { ...noRelease, settings: { ...noRelease.settings, database: 'postgres' as const } };
  const shop = { current: release.version.buildHash, releases: [release], databaseOn: 'h1' };
  const problems = async (...args: Parameters<typeof top>) => (await top(...args)).details?.problems;
  expect(await problems({ service: 'shop' }, {}, shop)).toEqual([
    { nodeId: 'h1', why: 'PostgreSQL is not running. Next: claudecluster logs shop --process postgres' },
  ]);
  expect(await problems({ service: 'shop' }, { database: { locks: [], running: [] } }, shop)).toEqual([]);
  expect(await problems({ service: 'shop', until: { kind: 'age', ageMs: 60_000 } }, {}, shop)).toEqual([]);
  // The files of a database outlive its line in the manifest.
  expect(await problems({ service: 'shop' }, {}, { ...shop, releases: [noRelease] })).toEqual([]);
});

it.each([
  [{ since: { kind: 'age', ageMs: 25 * 3_600_000 } }, 'more than a day ago'],
  [{ since: { kind: 'age', ageMs: 1_000 }, until: { kind: 'age', ageMs: 2_000 } }, 'does not begin before its end'],
  [{ since: { kind: 'time', at: '2026-01-01T01:00:00.000Z' } }, 'does not begin before its end'],
] as const)('top refuses the period %j', (request, message) => expect(top(request)).rejects.toThrow(message));
