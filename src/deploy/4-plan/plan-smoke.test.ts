import { expect, it } from 'vitest';
import { runningShop } from '../../../test/support/fake-services.ts';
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

it.each([
  [{}, true],
  [{ judged: undefined, settings: { smoke: false } }, true],
  [{ action: 'secrets' }, undefined],
  [{ action: 'rollback' }, undefined],
  [{ action: 'restart' }, undefined],
  [{ action: 'start' }, undefined],
  [{ direction: 'back' }, undefined],
  [{ kind: 'straggler' }, undefined],
])("only a user's deployment asks for private files: %j gives %s", (differences, asks) => {
  const { kind, direction, ...deployment } = { kind: 'update', direction: 'forward', action: 'deploy', ...differences };
  expect(smokeOrderOf({ kind, deployment } as DeploymentRecord, { direction } as HostTask).checkPrivate).toBe(asks);
});

it('a process that fails after its smoke test, before the leader has seen it healthy, gets only `ready`', async () => {
  const world = await runningShop();
  const host = world.host('h1');
  const report = host.report.bind(host);
  host.report = (service) => {
    const now = report(service);
    if (now.trial === null) return now;
    const smoke = { updateId: now.trial.updateId, state: 'passed', tested: [] };
    return { ...now, state: 'unhealthy', reason: 'HTTP status 500', smoke } as typeof now;
  };
  const { outcome, failure } = await world.deploy('2');
  expect([outcome, failure?.nodeId]).toEqual(['rolled-back', 'h1']);
  const [startedMs = 0, rolledBackMs = Infinity] = host.stops.map(({ atMs }) => atMs);
  expect(rolledBackMs - startedMs).toBeLessThan(10_000);
});
