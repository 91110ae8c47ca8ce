import { expect, it } from 'vitest';
import { runningShop } from '../../test/support/fake-services.ts';

const digests = ['0123456789abcdef'];

it('the shown notes of a service outlast its deployments, but not its removal', async () => {
  const world = await runningShop();
  await world.control.setShownNotes({ service: 'shop', digests });
  await world.deploy('2');
  expect(await world.control.shownNotes('shop')).toEqual(digests);
  await world.run({ action: 'remove' });
  await world.deploy('3');
  expect(await world.control.shownNotes('shop')).toEqual([]);
});

it('what only the replacement of a release causes is part of the procedure', async () => {
  const spec = { v: 2, domain: ['shop.example.com'] as string[], port: 3000, watchMs: 60_000 } as const;
  const world = await runningShop(spec);
  const { notes, procedure } = await world.plan(world.upload('2', spec));
  expect(procedure).toContainEqual(expect.stringContaining('restarts in place'));
  expect(notes.filter((note) => !procedure?.includes(note) && !note.includes('certificate'))).toEqual([]);
});
