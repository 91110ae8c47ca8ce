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

const inZone = { names: [], roles: [], labels: [{ zone: 'b' }] };

function labelWith(words: string, change: object) {
  const shop = { name: 'shop', hosts: inZone, nodes: [], data: { hosts: ['n2'] }, ...change };
  const label = vi.fn(async () => ({}));
  const services = { list: async () => [shop as never], labels: async () => ({ n2: { zone: 'b' } }), label };
  return nodes(['label', ...words.split(' ')], services).then((ran) => ({ ...ran, label }));
}

it.each([
  ['n2 zone-', {}, 'takes shop off n2, which has its data'],
  ['n2 zone=c', {}, 'takes shop off n2, which has its data'],
  [
    'n2 zone-',
    { hosts: { names: ['n2'], roles: [] }, data: { hosts: ['n2'], webHosts: inZone } },
    'takes the web process of shop off n2',
  ],
  ['n3 zone=b', { nodes: [{ nodeId: 'n2', unplaced: {} }] }, 'takes shop off n2'],
])('nodes label %s for a service with %j needs --accept-empty-data', async (words, change, text) => {
  const { code, err, label } = await labelWith(words, change);
  expect([code, err(), label.mock.calls]).toEqual([3, expect.stringContaining(text), []]);
  expect((await labelWith(`${words} --accept-empty-data`, change)).label).toHaveBeenCalledOnce();
});

it.each([
  ['n2 disk=ssd', {}, []],
  ['n2 zone=b', {}, []],
  ['n2 zone-', { data: undefined }, []],
  ['n2 zone-', { hosts: { ...inZone, roles: ['voter'] } }, []],
  ['n3 zone=b', {}, ['starts on n3 without the data on n2']],
])('nodes label %s for a service with %j says %j', async (words, change, texts) => {
  const { code, out } = await labelWith(words, change);
  expect([code, out().split('\n').slice(1, -1)]).toEqual([0, texts.map((text) => expect.stringContaining(text))]);
});
