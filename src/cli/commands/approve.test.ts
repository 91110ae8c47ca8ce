import { expect, it, vi } from 'vitest';
import { fakeDeployment, fakeServices } from '../../client/testing/services.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { waitReason } from '../../deploy/4-plan/waits.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

const running = fakeDeployment({ state: 'running', outcome: null, endedAt: '' });
const paused = {
  ...running,
  waiting: { ...waitReason('approval'), nodeId: null, seen: 'paused', waitedMs: 0, atMostMs: 0 },
  deployment: { ...running.deployment, oneWay: { below: '1.9', at: 'last-member' } },
} as UpdateRecord;

async function approveIn(record: UpdateRecord, words: string[], answer?: boolean) {
  const base = fakeServices();
  const approve = vi.fn(base.approve);
  const show = async (name: string) => ({ ...(await base.show(name)), deployment: record as never });
  const world = fakeWorld(
    fakeSession({ getUpdate: async () => record }, { services: fakeServices({ approve, show }) }),
  );
  Object.assign(world.ctx, { canAsk: answer !== undefined, ask: async () => answer });
  const result = await run(['services', 'approve', 'shop', ...words], world);
  return { result, calls: approve.mock.calls.map(([{ updateId }]) => updateId) };
}

it.each([
  [true, [paused.id]],
  [false, []],
])('services approve says that it cannot be undone, and obeys the answer %s', async (answer, expected) => {
  const { result, calls } = await approveIn(paused, [], answer);
  expect(result.out()).toContain('This cannot be undone. Nothing starts a version below 1.9 again');
  expect([result.code, calls]).toEqual([0, expected]);
});

it('services approve needs --yes without a terminal', async () => {
  expect(await approveIn(paused, [])).toMatchObject({ result: { code: 2 }, calls: [] });
  const { result } = await approveIn(paused, ['--yes', '--json']);
  expect(JSON.parse(result.out())).toMatchObject({ service: 'shop', updateId: paused.id, minimumVersion: '1.9' });
});

it.each([
  [running, 'it is not a one-way upgrade'],
  [{ ...paused, waiting: null }, 'it has not reached that point'],
  [fakeDeployment(), 'shop has no running deployment'],
])('services approve explains why there is nothing to approve (%#)', async (record, why) => {
  const { result, calls } = await approveIn(record, ['--yes']);
  expect(result.err()).toContain(why);
  expect(calls).toEqual([]);
});
