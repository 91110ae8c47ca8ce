import { expect, it } from 'vitest';
import { runningShop } from '../../../test/support/fake-services.ts';

const snapshots = { dump: ['bin/dump'], exclude: ['var/cache'] };

it.each([
  ['keeps them', { snapshots }, []],
  ['removes them', {}, ['denied']],
  ['leaves out more', { snapshots: { ...snapshots, exclude: ['var'] } }, ['denied']],
  ['has another command', { snapshots: { ...snapshots, dump: ['true'] } }, ['denied']],
])("only an operator changes the manifest's settings of snapshots: a release that %s", async (_, fields, codes) => {
  const world = await runningShop({ v: 2, snapshots });
  const request = world.upload('2', { v: 2, ...fields });
  expect((await world.plan({ ...request, isOperator: false })).refusals.map(({ code }) => code)).toEqual(codes);
  expect((await world.plan({ ...request, isOperator: true })).refusals).toEqual([]);
});
