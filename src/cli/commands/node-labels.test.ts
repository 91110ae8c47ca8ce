import { expect, it, vi } from 'vitest';
import { fakeServices } from '../../client/testing/services.ts';
import type { ServiceControl } from '../../deploy/service-api.ts';
import { fakeSession, fakeWorld, run, unavailable } from '../testing/fakes.ts';

const nodes = (words: string[], services: Partial<ServiceControl> = {}) =>
  run(['nodes', ...words], fakeWorld(fakeSession({}, { services: fakeServices(services) })));

it('nodes lists the labels, and still lists the nodes if it cannot read them', async () => {
  expect((await nodes([], { labels: async () => ({ n2: { zone: 'b', disk: 'ssd' } }) })).out()).toMatch(
    /^n2 .* disk=ssd zone=b$/m,
  );
  const { code, out, err } = await nodes([], { labels: () => Promise.reject(unavailable) });
  expect([code, out(), err()]).toEqual([
    0,
    expect.stringMatching(/^n2 .* unknown$/m),
    expect.stringContaining('warning'),
  ]);
});

it('nodes label sets and removes labels in one change', async () => {
  const label = vi.fn(async () => ({ zone: 'b-' }));
  expect((await nodes(['label', 'n2', 'zone=b-', 'old-'], { label })).out()).toBe('n2: zone=b-\n');
  expect(label.mock.calls).toEqual([['n2', { zone: 'b-', old: null }]]);
});

it.each(['zone', 'zone=', '=b', 'a=1,b=2', 'a=1 a-', '__proto__=x'])('nodes label refuses %s', async (text) => {
  const { code, err } = await nodes(['label', 'n2', ...text.split(' ')]);
  expect([code, err()]).toEqual([2, expect.stringContaining('invalid label')]);
});
