import { expect, it } from 'vitest';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { DeployOptions } from '../../deploy/service-api.ts';
import { paintAll } from '../render/text.ts';
import { fakeDeployment, fakeDeployPlan } from '../testing/services.ts';
import { deployPlanLines, type ShownPlan } from './plan-text.ts';
import { deployResultLines } from './result-text.ts';

const aboutSeveral = /hosts|\b(1|every|first|A) host\b/;

it.each<[string, Partial<ShownPlan>, DeployOptions]>([
  ['a first deployment', { isNew: true, overlap: true }, {}],
  ['a deployment with migrations', { overlap: true, jobs: ['releaseCommand', 'afterCommand'] }, {}],
  ['a canary share', { overlap: true }, { canaryShare: 10 }],
  ['an unchanged release', { unchanged: true }, {}],
  ['an urgent rollback', { action: 'rollback', overlap: true, urgent: true }, {}],
  ['a removal', { action: 'remove', snapshotsAfter: [{ nodeId: 'n1' }] }, { keepData: true }],
])('the plan of %s speaks of several hosts only if there are several', (_, change, options) => {
  const plan = fakeDeployPlan(change);
  const textOf = (hosts: number): string =>
    paintAll(deployPlanLines({ ...plan, order: plan.order.slice(0, hosts) }, { detailed: true, options }), false);
  expect(textOf(3)).toMatch(aboutSeveral);
  expect(textOf(1)).not.toMatch(aboutSeveral);
});

it.each<[string, object, Partial<UpdateRecord>]>([
  ['shop 1.9.0 runs on n2.', {}, {}],
  ['shop is stopped on n2.', { action: 'stop' }, {}],
  ['stay on n2.', { action: 'remove' }, {}],
  ['1.9.0 is blocked.', { blocked: true }, { outcome: 'rolled-back' }],
])('a result on one host says "%s"', (text, deployment, change) => {
  const record = fakeDeployment(change);
  Object.assign(record.deployment ?? {}, deployment);
  const result = paintAll(deployResultLines({ ...record, tasks: record.tasks.slice(0, 1) }), false);
  expect(result).toContain(text);
  expect(result).not.toMatch(aboutSeveral);
});

it.each(['stop', 'remove'])('a %s that has reached no host says where the service may still run', (action) => {
  const record = fakeDeployment({ tasks: [] });
  Object.assign(record.deployment ?? {}, { action, later: ['n2'] });
  const result = paintAll(deployResultLines(record), false);
  expect(result).toContain('shop may still run on n2');
  expect(result).not.toContain('is stopped');
});
