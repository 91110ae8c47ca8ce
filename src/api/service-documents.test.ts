import { describe, expect, it } from 'vitest';
import { fakeReport, health } from '../../test/support/grpc-fixture.ts';
import { deploymentId } from '../base/service-names.ts';
import { deployRequestSchema } from '../deploy/service-api.ts';
import { logQuerySchema } from '../services/messages.ts';
import {
  readDeployPlan,
  readInstanceResult,
  readLogPage,
  readNodeHealth,
  readServiceDetail,
  readServiceViews,
} from './documents.ts';
import { checkUpdateId } from './request-checks.ts';
import { parseCommand } from './requests.ts';

const release = 'a'.repeat(64);
const updateId = 'd-shop-20260217150000-0a1b';

describe('a request about a service', () => {
  it.each([
    ['constructor', {}],
    ['inspect', { release: '../dist' }],
    ['rollback', { updateId, epoch: -1 }],
    ['rollback', { updateId: 'u-1', epoch: 1 }],
    ['rollback', { updateId: updateId.replace('shop', 'blog'), epoch: 1 }],
    ['operate', { updateId, epoch: 1, action: 'mask' }],
    ['startJob', { updateId, epoch: 1, kind: 'run', release, secrets: '' }],
    ['startJob', { updateId, epoch: 1, kind: 'afterCommand', release, secrets: '../x' }],
    ['job', { updateId: updateId.replace('shop', 'blog'), kind: 'afterCommand' }],
    ['storeSecrets', { epoch: 1, sealed: { revision: release, secrets: [{ name: 'A', box: 'plain', keys: {} }] } }],
    ['facts', { requires: ['A=b'] }],
    ['stage', { release, from: { nodeId: '-e', address: 'n1:1' }, timeoutMs: 1 }],
    ['stage', { release, from: { nodeId: 'n1', address: 'n1:1' }, timeoutMs: 2 ** 31 }],
  ])('is refused as the command %s %j', (command, request) => {
    expect(() => parseCommand({ service: 'shop', command, json: JSON.stringify(request) })).toThrow(
      expect.objectContaining({ code: 'usage' }),
    );
  });

  it.each([
    { service: 'claudecluster' },
    { service: '../x' },
    { action: 'purge' },
    { release: '1.8.0' },
    { release: '1.8.0', options: { answer: 'done' } },
    { action: 'secrets' },
    { secrets: { set: [], remove: ['A'] } },
    { planHash: 'a' },
    { options: { force: true } },
  ])('is refused as a deployment with %j', (change) => {
    const good = { service: 'shop', action: 'deploy', release, by: '' };
    expect([good, { ...good, ...change }].map((one) => deployRequestSchema.safeParse(one).success)).toEqual([
      true,
      false,
    ]);
  });

  it.each([{ service: '*' }, { limit: 10_001 }, { sinceMs: -1 }, { cursor: 'a\0' }, { release: 'abc' }])(
    'is refused as a log query with %j',
    (change) => {
      const good = { service: 'shop', limit: 10, cursor: 's=1;i=2' };
      expect([good, { ...good, ...change }].map((one) => logQuerySchema.safeParse(one).success)).toEqual([true, false]);
    },
  );

  it('may name the deployment of a service with the longest name', () => {
    expect(() => checkUpdateId(deploymentId('a'.repeat(27), '2026-02-17T15:00:00Z', '0a1b2c3d'))).not.toThrow();
  });
});

describe("a node's answer about a service", () => {
  const read = (change: object) => readInstanceResult('report', JSON.stringify({ ...fakeReport, ...change }), 'w1:1');

  it('has its texts cut and its unknown fields dropped', () => {
    const long = 'x'.repeat(5000);
    const lastRollback = { ...fakeReport.lastRollback, logTail: [...Array(200).fill(long), 'last'], extra: long };
    const report = read({ reason: long, lastRollback, extra: long });
    expect(report.reason).toHaveLength(1000);
    expect(report.lastRollback?.logTail.map((line) => line.length)).toEqual([...Array(49).fill(500), 4]);
    expect(JSON.stringify(report)).not.toContain('extra');
  });

  it.each([
    ['state', 'fine'],
    ['installed', '../x'],
    ['healthyForMs', '9'],
    ['port', 70_000],
    ['staged', [1]],
    ['trial', {}],
    ['excuse', true],
  ])('is refused with %s %j, and the error names the field', (field, value) => {
    const detail = expect.objectContaining({ seen: expect.stringContaining(field) });
    expect(() => read({ [field]: value })).toThrow(expect.objectContaining({ code: 'internal', detail }));
  });

  it('describes a release only with a valid manifest', () => {
    const spec = {
      v: 1,
      name: 'shop',
      version: '1.8.0',
      run: ['node'],
      port: 3000,
      health: { kind: 'tcp' },
      hosts: { names: [], roles: [] },
      env: {},
      requires: [],
      readyMs: 60_000,
      soakMs: 10_000,
      stopMs: 30_000,
      atOnce: 1,
      limits: {},
    };
    const version = { ...fakeReport.release, builtAt: '', protocol: { min: 3, max: 3 }, node: '*' };
    const good = { version, spec, sizeBytes: 1, inodes: 1 };
    const inspect = (answer: object) => readInstanceResult('inspect', JSON.stringify(answer), 'w1:1');
    expect(inspect(good)).toEqual(good);
    expect(() => inspect({ ...good, spec: { ...spec, atOnce: 0 } })).toThrow(/w1:1 sent/);
  });

  it.each(['', 'null', '{}', '[{}]'])('is refused as %j', (json) => {
    for (const reader of [readLogPage, readDeployPlan, readServiceDetail, readServiceViews]) {
      expect(() => reader(json, 'w1:1')).toThrow(/w1:1 sent/);
    }
  });

  it('keeps the deployment that holds its host', () => {
    const held = { ...health, heldBy: { service: 'shop', updateId } };
    expect(readNodeHealth(JSON.stringify(held), 'w1:1')).toEqual(held);
  });
});
