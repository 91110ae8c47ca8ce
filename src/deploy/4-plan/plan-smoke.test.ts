import { expect, it } from 'vitest';
import type { DeploymentRecord, HostTask } from '../model/record.ts';
import { smokeOrderOf } from './plan-smoke.ts';

it.each([
  ['a deployment', {}, 'all'],
  ['a change of secrets', { action: 'secrets' }, 'all'],
  ['a deployment that ignores errors', { judged: undefined }, 'listed'],
  ['one that also lists no page', { judged: undefined, settings: {} }, undefined],
  ['`smoke: off`', { settings: { smoke: false } }, undefined],
  ['a rollback', { action: 'rollback' }, undefined],
  ['a restart', { action: 'restart' }, undefined],
  ['a revert', { direction: 'back' }, undefined],
  ['a catch-up', { kind: 'straggler' }, undefined],
])('the smoke test of %s (%j) is %s', (_, differences, scope) => {
  const usual = { kind: 'update', direction: 'forward', action: 'deploy', judged: true, settings: { smoke: ['/a'] } };
  const { kind, direction, ...deployment } = { ...usual, ...differences };
  expect(smokeOrderOf({ kind, deployment } as DeploymentRecord, { direction } as HostTask).smoke).toBe(scope);
});
