/** The engine's messages about a deployment must not send its user to an update of claudecluster. */

import { assert, expect, it } from 'vitest';
import { runningShop, type World } from '../../../test/support/fake-services.ts';
import { createChanges } from '../../rollout/change.ts';
import { deploymentChangeRules } from '../5-record/change.ts';
import { waitReason } from './waits.ts';

async function begin(world: World) {
  const started = await world.control.start(world.upload('2'));
  const journal = world.deployments.journalOf('shop');
  const record = await journal.current();
  assert(record !== null);
  return { started, journal, record };
}

it('an internal error in a deployment advises to start the deployment again', async () => {
  const { record } = await begin(await runningShop());
  const { failure } = createChanges(deploymentChangeRules).recordInternalError(record, 'a line threw', []).record;
  expect(failure?.next).toContain('start the deployment again');
  expect(failure?.wanted).toContain('a valid deployment step');
});

it('a deployment that loses the race against another one names that deployment', async () => {
  const { journal, record } = await begin(await runningShop());
  await expect(journal.create({ ...record, id: `${record.id}0` }, 'deploy')).rejects.toMatchObject({
    code: 'update-running',
    message: `deployment ${record.id} is already running`,
    detail: { wanted: 'no other deployment' },
  });
});

it("a release that was blocked after its plan is refused with the service's own commands", async () => {
  const world = await runningShop();
  const { started, journal, record } = await begin(world);
  await world.until(started);
  const { buildHash } = record.target;
  await journal.setQuarantine({ buildHash, evidence: null, why: 'it crashed', by: 'h1', at: record.startedAt });
  await expect(journal.create({ ...record, id: `${record.id}0` }, 'deploy')).rejects.toMatchObject({
    code: 'quarantined',
    message: 'shop 2 has just been blocked',
    detail: { next: expect.stringMatching(/claudecluster services show shop.*--again/) },
  });
});

it('the event of a wait that has passed its limit shows no negative time', async () => {
  const { record } = await begin(await runningShop());
  const waiting = { nodeId: 'h1', ...waitReason('reachable', 'h1'), seen: 'offline', waitedMs: 8_000, atMostMs: 5_000 };
  const [event] = createChanges(deploymentChangeRules).noteWaiting(record, waiting).events;
  expect(event?.text).toBe('waiting for h1 to respond: offline, at most 0 s more');
});

it('the event of a wait names a release by its version, also if a released leader wrote the wait', async () => {
  const { record } = await begin(await runningShop());
  const { values, ...released } = waitReason('beside', record.target.buildHash.slice(0, 12));
  for (const reason of [{ ...released, values }, released]) {
    const waiting = { nodeId: 'h1', ...reason, seen: 'starting', waitedMs: 0, atMostMs: 0 };
    const [event] = createChanges(deploymentChangeRules).noteWaiting(record, waiting).events;
    expect(event?.text).toBe('waiting for 2 to be healthy before it gets requests: starting');
  }
});

it('the last event of a deployment repeats the advised command unchanged', async () => {
  const { record } = await begin(await runningShop());
  const command = `claudecluster rollback shop ${record.target.buildHash.slice(0, 12)}`;
  const [event] = createChanges(deploymentChangeRules).finish(record, 'failed', command).events;
  expect(event?.text).toBe(`ended: failed; action required: ${command}`);
});
