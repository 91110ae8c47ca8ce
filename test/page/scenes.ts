/** A fake cluster with any number of services. The first, shop, has all parts of a page, and may be deploying. */
import type { Session } from '../../src/client/session.ts';
import { fakeTask } from '../../src/client/testing/documents.ts';
import {
  fakeDeployment,
  fakeDeployPlan,
  fakeDomainsDetail,
  fakeProcessesDetail,
  fakeServiceDetail,
  fakeServices,
  fakeTopView,
  fakeTrafficView,
} from '../../src/client/testing/services.ts';
import { fakeSession } from '../../src/client/testing/world.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { DeploymentSummary, ServiceDetail } from '../../src/deploy/service-api.ts';
import type { Figures, TrafficView } from '../../src/ports/traffic.ts';
import type { Failure } from '../../src/rollout/record.ts';

/** 'canary' is a good deployment under way, 'failing' a bad one, and 'failed' the bad one after its end. */
export type Moment = 'calm' | 'canary' | 'failing' | 'failed';

const ago = (minutes: number): string => new Date(Date.now() - minutes * 60_000).toISOString();
const release = (minor: number) => ({
  version: `1.${minor}.0`,
  buildHash: `${minor}`.repeat(64),
  gitCommit: `abc123${minor}`,
});
const figures = (requests: number, failures = 0): Figures => ({
  requests,
  failures,
  perMinute: requests,
  errorPercent: (100 * failures) / requests,
  responseMs: { median: 12, p95: 48 },
});

function deployed(service: string, minor: number, minutes: number, who: string): DeploymentSummary {
  const [startedAt, endedAt] = [ago(minutes), ago(minutes - 0.4)];
  const id = `d-${service}-20260217150000-0a1${minor}`;
  const ended = { kind: 'update', state: 'done', outcome: 'committed', action: 'deploy', nodes: 3 } as const;
  return { ...ended, id, target: release(minor), startedAt, endedAt, startedBy: `deployer/${who}` };
}

function recordOf(moment: Moment): UpdateRecord {
  const base = fakeDeployment({ startedAt: ago(1.5), endedAt: ago(1), startedBy: 'operator/ann' });
  const running = { ...base, state: 'running', outcome: null, endedAt: '' } as const;
  const task = (nodeId: string, change = {}) => fakeTask(nodeId, { from: release(8), phase: 'staged', ...change });
  const others = [task('n2'), task('n3')];
  const waiting = { nodeId: 'n1', what: 'n1 to be stable', seen: 'healthy for 4s', waitedMs: 4_000, atMostMs: 45_000 };
  const requests = { seen: { requests: 212, failures: 41 }, before: { requests: 9_000, failures: 9 } };
  const failure: Failure = {
    nodeId: 'n1',
    kind: 'health',
    phase: 'trial',
    seen: '41 of 212 requests got 5xx (19 %; 1.8.0: 0.1 %)',
    wanted: 'fewer errors',
    next: 'claudecluster logs shop --release 1.9.0',
    evidence: ["TypeError: Cannot read properties of undefined (reading 'price')", '    at total (cart.js:41:18)'],
  };
  if (moment === 'calm' || base.deployment === undefined) return base;
  if (moment === 'failing') return { ...running, waiting, tasks: [task('n1', { phase: 'trial' }), ...others] };
  if (moment === 'failed') {
    const tasks = [task('n1', { phase: 'rolled-back', requests }), ...others];
    return { ...base, state: 'aborted', outcome: 'rolled-back', failure, tasks };
  }
  return {
    ...running,
    deployment: { ...base.deployment, canaryShare: 10, beside: { healthyAfterMs: 500 } },
    canaryPassed: false,
    waiting: {
      ...waiting,
      code: 'operator',
      what: 'an operator to resume',
      seen: '10 % of the clients get 1.9.0',
      atMostMs: 300_000,
    },
    tasks: [task('n1'), ...others],
  };
}

function shopOf(moment: Moment, record: UpdateRecord): ServiceDetail {
  const {
    nodes: [{ processes = [] } = {}],
    schedules = [],
  } = fakeProcessesDetail();
  const past = [deployed('shop', 8, 38, 'bob'), deployed('shop', 7, 1_500, 'ci'), deployed('shop', 6, 6_000, 'ann')];
  const deployments = moment === 'calm' ? past : [{ ...record, action: 'deploy' as const, nodes: 3 }, ...past];
  const roles = ['current', 'previous', 'other'] as const;
  return fakeServiceDetail({
    urls: ['https://shop.example.com'],
    certificates: fakeDomainsDetail()
      .certificates.slice(0, 1)
      .map((one) => ({ ...one, expiresAt: ago(-90_000) })),
    nodes: fakeServiceDetail().nodes.map((node, at) => ({
      ...{ ...node, url: null, processes },
      ...(moment === 'failing' && at === 0 && { onTrial: true, release: release(9) }),
    })),
    schedules: schedules.map((one) => ({
      ...{ ...one, nextAt: ago(-400), lastSuccessAt: ago(1_040) },
      runs: one.runs.slice(1).map((run) => ({ ...run, dueAt: ago(1_040) })),
    })),
    releases: roles.map((role, at) => ({ ...release(8 - at), role, blocked: null, failure: null })),
    deployment: deployments[0] ?? null,
    deployments,
  });
}

const names = [
  'api',
  'blog',
  'mailer',
  'status-page',
  'admin',
  'billing',
  'search',
  'images',
  'customer-portal-staging',
];

/** Among many, one is down, one is in maintenance and one is stopped. */
function otherOf(at: number): ServiceDetail {
  const name = `${names[at % names.length]}${at < names.length ? '' : `-${Math.floor(at / names.length) + 1}`}`;
  const deployment = deployed(name, 8, 90 + at * at * 170, ['ci', 'ann', 'bob'][at % 3] ?? '');
  const urls = name.startsWith('mailer') ? [] : [`https://${name}.example.com`];
  const down = { healthy: false, state: at === 30 ? 'unhealthy' : 'stopped' } as const;
  return fakeServiceDetail({
    ...{ name, urls, deployment, deployments: [deployment], stopped: at === 12 },
    nodes: fakeServiceDetail().nodes.map((node) => ({ ...node, url: null, ...((at === 30 || at === 12) && down) })),
    ...(at === 3 && { maintenance: { message: 'Back at 16:00', by: 'operator/ann', since: ago(12) } }),
  });
}

function trafficOf({ name, nodes }: ServiceDetail, at: number, moment: Moment): TrafficView {
  const level = 1_200 / (1 + at * at);
  const badMinute = { calm: -1, canary: -1, failing: 59, failed: 58 }[moment];
  const points = Array.from({ length: 60 }, (_, minute) => {
    const requests = Math.round(level * (1 + 0.3 * Math.sin(minute / 7 + at) + 0.07 * Math.sin(minute * 2.3)));
    const failures = Math.floor(requests * (minute === badMinute ? 0.07 : 0.001));
    return { requests, failures, p95Ms: Math.round(48 + 9 * Math.sin(minute * 1.3)) };
  });
  const { requests = 0, failures = 0 } = points.at(-1) ?? {};
  const fresh = moment === 'failing' ? figures(Math.round(requests / 3), failures) : figures(Math.round(requests / 10));
  const minutes = [fresh, figures(requests - fresh.requests, failures - fresh.failures)];
  const hosts = nodes.map(({ nodeId }) => ({
    nodeId,
    lastMinute: figures(Math.round(requests / 3)),
    memoryBytes: 63e6,
  }));
  return fakeTrafficView({
    ...{ service: name, at: ago(0), series: { stepMs: 60_000, points }, hosts },
    lastMinute: figures(requests, failures),
    lastHour: figures(Math.round(level * 60), Math.floor(level * 0.06)),
    releases: minutes.map((lastMinute, age) => ({ ...release(9 - age), lastMinute, lastHour: lastMinute })),
  });
}

export function scene(count: number, moment: Moment = 'calm'): Session {
  const record = recordOf(moment);
  const shop = shopOf(moment, record);
  const all = [shop, ...Array.from({ length: count - 1 }, (_, at) => otherOf(at))];
  const views = all.map((service, at) => trafficOf(service, at, at === 0 ? moment : 'calm'));
  const services = fakeServices({
    list: async () => all.toSorted((one, other) => one.name.localeCompare(other.name)),
    show: async (name) => all.find((one) => one.name === name) ?? shop,
    schedules: async () => shop.schedules ?? [],
    traffic: async (name) => views.filter(({ service }) => name === undefined || name === service),
    top: async () => fakeTopView({ from: ago(5), to: ago(0) }),
    plan: async ({ action }) => fakeDeployPlan({ action, target: release(7) }),
  });
  const serviceLogs: Session['serviceLogs'] = async ({ nodeId }, { cursor }) => {
    const texts = cursor === undefined ? ['listening on port 3000', `order 184${nodeId.slice(1)} paid: 49.00 EUR`] : [];
    const lines = texts.map((text, at) => ({ at: ago(3 - at), release: release(8).buildHash, version: '1.8.0', text }));
    return { lines, cursor: 'end', more: false };
  };
  return fakeSession({ getUpdate: async () => record }, { services, serviceLogs });
}
