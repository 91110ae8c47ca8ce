import { expect, it } from 'vitest';
import { intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { HostFacts } from '../../services/messages.ts';

const site: Partial<ServiceSpec> = { v: 2, domain: ['shop.test'], hosts: { names: [], roles: ['voter', 'worker'] } };
const planOf = (world: World, spec: Partial<ServiceSpec>) => world.plan(world.upload('9', { ...site, ...spec }));
const notesOf = async (world: World, spec: Partial<ServiceSpec>) => (await planOf(world, spec)).notes.join('\n');

async function shopWith(writable: NonNullable<HostFacts['writable']>): Promise<World> {
  const world = await runningShop({ ...site, writable: writable.paths });
  world.host('h2').facts.writable = writable;
  return world;
}
const written = { paths: ['var', 'tmp'], written: { files: ['var/db/*', 'var/*'], counts: [1, 7], unsearched: [] } };

it('the plan counts the written files that the new release will not see', async () => {
  const world = await shopWith(written);
  expect(await notesOf(world, { writable: ['var'] })).toMatch(/^On h2, .*will not see: 8 files in var\./);
  expect(await notesOf(world, { data: ['var/db'] })).toContain('will not see: 7 files in var.');
  expect(await notesOf(world, { data: ['var'] })).not.toContain('will not see');
});

it('the plan has no name that a host of 0.9.0 reports, also not that of a directory', async () => {
  const files = ['var/hunter2/a.pdf', 'var/sess_hunter2'];
  const plan = await planOf(await shopWith({ paths: ['var'], written: { files, unsearched: [] } }), {});
  expect(plan.procedure?.[0]).toContain('will not see: at least 2 files in var.');
  expect(JSON.stringify(plan)).not.toContain('hunter2');
});

it("an image's WORKDIR is not advised as `data`", async () => {
  const world = await shopWith(written);
  expect(await notesOf(world, {})).toContain('from `writable` to `data`');
  world.host('h2').facts.writable = {
    paths: ['/app'],
    workdir: '/app',
    written: { files: ['/app/a'], unsearched: [] },
  };
  expect(await notesOf(world, {})).toContain('in /app. To keep them, let it write them to a directory without code');
});

it('a host that cannot search gets its directories named, except for caches', async () => {
  expect(await notesOf(await shopWith({ paths: ['var', 'tmp'] }), {})).toContain('has written in var. ');
  expect(await notesOf(await shopWith({ paths: ['tmp'] }), {})).toBe('');
});

it('a change from `writable` to `data` restarts in place, and other new data does not', async () => {
  const world = await shopWith(written);
  expect(await planOf(world, { data: ['var'] })).toMatchObject({ overlap: false, refusals: [] });
  expect(await planOf(world, { data: ['uploads'] })).toMatchObject({ overlap: true });
  intercept(world, 'h2', 'facts', () => Promise.reject(new ClusterError('unavailable', 'no answer')));
  expect(await planOf(world, { data: ['var'] })).toMatchObject({ overlap: false });
  expect(await notesOf(world, { data: ['var'] })).toContain('h2 did not list the `writable` directories');
});
