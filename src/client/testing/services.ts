/** Documents of a service named shop, and a scripted ServiceControl, for tests. */

import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { DeployPlan, ServiceControl, ServiceDetail, ServiceView } from '../../deploy/service-api.ts';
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

/** Lists no service. Every other method responds as in a successful deployment, unless `change` overrides it. */
export function fakeServices(change: Partial<ServiceControl> = {}): ServiceControl {
  return {
    list: async () => [],
    show: async (name) => fakeServiceDetail({ name }),
    create: async () => undefined,
    plan: async ({ service, action }) => fakeDeployPlan({ service, action }),
    start: async () => fakeDeployment({ state: 'running', outcome: null, endedAt: '', lastEvent: 0 }),
    staging: async () => null,
    secrets: async () => ({ secrets: [] }),
    recipients: async () => [],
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
