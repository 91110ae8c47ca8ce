/** Documents of a service named shop, and a scripted ServiceControl, for tests. */

import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { DomainsView } from '../../deploy/domains/certificates/api.ts';
import type { DeployPlan, ScheduleView, ServiceControl, ServiceDetail, ServiceView } from '../../deploy/service-api.ts';
import type { TopView } from '../../ports/top.ts';
import type { TrafficView } from '../../ports/traffic.ts';
import { fakeRecord, newVersion } from './documents.ts';

const nodeIds = ['n1', 'n2', 'n3'];
const running = { buildHash: '8'.repeat(64), version: '1.8.0', gitCommit: 'abc1234' };
const target = { buildHash: '9'.repeat(64), version: '1.9.0', gitCommit: 'def5678' };

export function fakeServiceView(change: Partial<ServiceView> = {}): ServiceView {
  return {
    name: 'shop',
    release: running,
    hosts: { names: [], roles: [] },
    stopped: false,
    nodes: nodeIds.map((nodeId) => ({
      nodeId,
      healthy: true,
      state: 'healthy',
      url: `http://${nodeId}:3000`,
      reason: '',
      release: running,
      onTrial: false,
    })),
    deployment: null,
    ...change,
  };
}

export function fakeServiceDetail(change: Partial<ServiceDetail> = {}): ServiceDetail {
  const current = { ...running, role: 'current', blocked: null, failure: null } as const;
  return { ...fakeServiceView(), releases: [current], deployments: [], ...change };
}

/** The service with a worker that crashes on n2, a singleton on the silent n3, and a schedule whose last run failed. */
export function fakeProcessesDetail(change: Partial<ServiceDetail> = {}): ServiceDetail {
  const web = { name: 'web', state: 'healthy', count: 1, healthy: 1 } as const;
  const worker = { name: 'worker', state: 'healthy', count: 2, healthy: 2 } as const;
  const crashed = {
    state: 'unhealthy',
    reason: 'worker.2: exit code 1',
    restarts: 2,
    lastCrash: 'exit code 1',
  } as const;
  const changes = [
    { processes: [web, worker] },
    { ...crashed, healthy: false, processes: [web, { ...worker, ...crashed, healthy: 1 }] },
    { state: 'offline' as const, healthy: false, url: null, reason: 'the node is offline', release: null },
  ];
  const run = { schedule: 'cleanup', nodeId: 'n1', id: 'a'.repeat(16) };
  const cleanup: ScheduleView = {
    name: 'cleanup',
    at: '0 3 * * *',
    timeZone: 'Europe/Berlin',
    timeoutMs: 3_600_000,
    paused: false,
    nextAt: '2026-02-18T02:00:00.000Z',
    lastSuccessAt: '2026-02-16T02:00:00.000Z',
    runs: [
      { ...run, dueAt: '2026-02-17T02:00:00.000Z', state: 'failed', why: 'exit code 2' },
      { ...run, dueAt: '2026-02-16T02:00:00.000Z', state: 'succeeded', why: '' },
    ],
    totals: { succeeded: 40, failed: 1, skipped: 0, missed: 0, lost: 0 },
  };
  return fakeServiceDetail({
    nodes: fakeServiceView().nodes.map((node, at) => ({ ...node, ...changes[at] })),
    singletons: [{ name: 'beat', nodeId: 'n3', state: 'unknown' }],
    schedules: [cleanup],
    ...change,
  });
}

/** The service kv, whose leader is n2. Its member on n3 is healthy, but behind. */
export function fakeQuorumDetail(change: Partial<ServiceDetail> = {}): ServiceDetail {
  const roles = ['follower', 'leader', 'behind'] as const;
  return fakeServiceDetail({
    name: 'kv',
    hosts: { names: nodeIds, roles: [] },
    quorum: { leader: 'n2', members: 3, up: 2, needed: 2, hasQuorum: true, canLose: 0 },
    nodes: fakeServiceView().nodes.map((node, at) => ({ ...node, member: { role: roles[at] ?? 'down', up: at < 2 } })),
    ...change,
  });
}

/** The service with a valid certificate for one domain, DNS records missing for another, and a problem on n2. */
export function fakeDomainsDetail(): ServiceDetail & Required<Pick<ServiceView, 'certificates'>> {
  const dns = { state: 'ok' as const, checkedAt: null, records: [] };
  const shared = { source: 'acme', issuer: 'R10', renewsAt: null } as const;
  const nodes = fakeServiceView().nodes.map((node) =>
    node.nodeId === 'n2' ? { ...node, proxyProblem: 'nginx has port 80' } : node,
  );
  return {
    ...fakeServiceDetail({ nodes, urls: ['https://shop.example.com', 'https://www.example.com'] }),
    certificates: [
      {
        ...shared,
        domain: 'shop.example.com',
        state: 'valid',
        expiresAt: '2026-05-01T00:00:00.000Z',
        dns,
        problem: null,
      },
      {
        ...shared,
        domain: 'www.example.com',
        state: 'pending',
        expiresAt: null,
        dns: { ...dns, state: 'wrong', records: ['www.example.com. A 192.0.2.1'] },
        problem: { seen: 'it has no address', next: 'create the records', retryAt: null },
      },
    ],
  };
}

/** The same domains as `ServiceControl.domains` returns them. */
export function fakeDomainsView(): DomainsView {
  const domains = fakeDomainsDetail().certificates.map(({ domain, ...certificate }) => ({
    domain,
    service: 'shop',
    certificate,
  }));
  return { domains, settings: { email: 'ops@example.com' }, defaultDirectory: null, localCa: null };
}

export function fakeDeployPlan(change: Partial<DeployPlan> = {}): DeployPlan {
  return {
    service: 'shop',
    action: 'deploy',
    isNew: false,
    target,
    planHash: 'c'.repeat(64),
    order: nodeIds.map((nodeId) => ({ nodeId, from: running, state: 'healthy', does: 'change' })),
    atOnce: 1,
    keepServing: 2,
    sizeBytes: 2_100_000,
    expectedMs: 40_000,
    refusals: [],
    notes: [],
    ...change,
  };
}

/** A committed deployment from 1.8.0 to 1.9.0. */
export function fakeDeployment(change: Partial<UpdateRecord> = {}): UpdateRecord {
  return fakeRecord({
    service: 'shop',
    id: 'd-shop-20260217150000-0a1b',
    target: { ...newVersion, ...target },
    tasks: fakeRecord().tasks.map((task) => ({
      ...task,
      role: 'worker',
      from: running,
      to: target.buildHash,
      stateBefore: 'healthy',
    })),
    deployment: { action: 'deploy', isFirst: false, hosts: { names: [], roles: [] }, soakMs: 10_000 },
    ...change,
  });
}

/** An hour of 600 requests a minute, of which 3 fail. */
/** A missing index, and a held lock. */
export function fakeTopView(change: Partial<TopView> = {}): TopView {
  const peak = { cpuPercent: 97, at: '2026-02-17T14:58:00.000Z' };
  const load = (cores: number, memoryBytes: number) => ({
    cores,
    cpuPercent: 50 * cores,
    peak: { ...peak, cpuPercent: 50 * cores + 1 },
    memoryBytes,
  });
  const requests = { requests: 1_204, failures: 0, p95Ms: 4_700, totalMs: 4_800_000 };
  const blocker = { pid: 812, state: 'idle in transaction', forMs: 95_000, query: 'LOCK TABLE carts' };
  return {
    from: '2026-02-17T14:55:00.000Z',
    to: '2026-02-17T15:00:00.000Z',
    hosts: [{ nodeId: 'n1', ...load(1.92, 1.4e9), coresTotal: 2, memoryPercent: 71, diskPercent: 42 }],
    services: [{ service: 'shop', ...load(1.86, 428e6), ...requests }],
    processes: [
      { nodeId: 'n1', service: 'shop', process: 'postgres', ...load(1.62, 240e6) },
      { nodeId: 'n1', service: 'shop', process: 'web', ...load(0.24, 188e6) },
    ],
    others: [{ nodeId: 'n1', process: 'claudecluster', ...load(0.02, 120e6) }],
    details: {
      pages: [{ page: 'GET /orders/:id', ...requests, timePercent: 81 }],
      queries: [{ query: 'SELECT * FROM items WHERE order_id = $1', calls: 1_204, meanMs: 3_900, timePercent: 97 }],
      locks: [
        {
          nodeId: 'n1',
          blocker,
          waiting: [{ query: 'DELETE FROM carts WHERE id = ?', sessions: 3, longestMs: 12_000 }],
        },
      ],
      running: [],
      connections: [],
      problems: [],
    },
    series: Array.from({ length: 60 }, (_, at) => ({ cores: at < 50 ? 0.2 : 1.86, memoryBytes: 428e6 })),
    silent: [],
    ...change,
  };
}

export function fakeTrafficView(change: Partial<TrafficView> = {}): TrafficView {
  const responseMs = { median: 12, p95: 48 };
  const lastMinute = { requests: 600, failures: 3, perMinute: 600, errorPercent: 0.5, responseMs };
  const lastHour = { ...lastMinute, requests: 36_000, failures: 180 };
  const { release } = fakeServiceDetail();
  return {
    service: 'shop',
    at: '2026-01-01T12:00:00.000Z',
    lastMinute,
    lastHour,
    memoryBytes: 180 * 2 ** 20,
    series: { stepMs: 60_000, points: Array.from({ length: 60 }, () => ({ requests: 600, failures: 3, p95Ms: 48 })) },
    releases: release === null ? [] : [{ ...release, lastMinute, lastHour }],
    silent: [],
    ...change,
  };
}

/** Lists no service. Every other method responds as in a successful deployment, unless `change` overrides it. */
export function fakeServices(change: Partial<ServiceControl> = {}): ServiceControl {
  return {
    list: async () => [],
    show: async (name) => fakeServiceDetail({ name }),
    traffic: async () => [],
    top: async () => fakeTopView(),
    askMembers: async () => [],
    create: async () => undefined,
    plan: async ({ service, action }) => fakeDeployPlan({ service, action }),
    start: async () => fakeDeployment({ state: 'running', outcome: null, endedAt: '', lastEvent: 0 }),
    approve: async () => fakeDeployment({ state: 'running', outcome: null, endedAt: '' }),
    staging: async () => null,
    secrets: async () => ({ secrets: [] }),
    envNames: async () => [],
    shownNotes: async () => [],
    setShownNotes: async () => {},
    publishedFiles: async () => [],
    recipients: async () => [],
    domains: async () => ({ domains: [], settings: {}, defaultDirectory: null, localCa: null }),
    admitBuild: async ({ source }) => ({ reuse: { release: source, builtAt: '2026-01-01T00:00:00.000Z' } }),
    checkLocalBuild: async () => {},
    startRehearsal: async () => {},
    followRehearsal: async () => ({ step: null, output: [] }),
    finishBuild: () => Promise.reject(new Error('no build was admitted')),
    snapshots: () => Promise.reject(new Error('snapshots are off')),
    changePasswords: async () => ({ nodeId: 'host1', holders: null }),
    changeDomains: async () => undefined,
    changeMaintenance: async ({ service, on, message = '', by }) => {
      const maintenance = on ? { message, by, since: '2026-01-01T00:00:00.000Z' } : null;
      return { service, maintenance, applied: ['host1'], pending: [] };
    },
    schedules: async () => [],
    changeSchedule: async ({ schedule: name, action }) => {
      const totals = { succeeded: 0, failed: 0, skipped: 0, missed: 0, lost: 0 };
      return { name, at: '@daily', timeoutMs: 3_600_000, paused: action === 'pause', nextAt: null, runs: [], totals };
    },
    labels: async () => ({}),
    label: async (_, changes) =>
      Object.fromEntries(Object.entries(changes).flatMap(([key, value]) => (value === null ? [] : [[key, value]]))),
    ...change,
  };
}
