import { expect, it } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { planDeployment } from '../rollout-flow.ts';
import type { Session } from '../session.ts';

const imageWith = (writable: string[], data: string[]) => ({ workdir: '/app', writable, data });

it.each([
  ['is refused by name for a leader of 0.8.0', {}, 'var', [expect.stringContaining('keep the files of var,')]],
  ['is left to a newer leader', { outdatedFor8: null }, 'var', []],
  ['is not refused for a cache', {}, 'tmp', []],
  ['is not seen in another path', {}, 'uploads', []],
])("an image's change from `writable` to `data` %s", async (_, node, path, wanted) => {
  const planned = {
    service: 'shop',
    action: 'deploy',
    refusals: [],
    notes: [],
    order: [],
    image: imageWith([], [path]),
  };
  const session = {
    services: { plan: async () => planned, show: async () => ({ image: imageWith(['/app/var', 'tmp'], []) }) },
    control: { targets: async () => [node] },
  } as unknown as Session;
  const request = { service: 'shop', action: 'deploy', by: 'ann' } as const;
  const { plan } = await planDeployment(session, request, { notes: [], clock: steppedClock() });
  expect(plan.refusals.map(({ seen }) => seen)).toEqual(wanted);
});
