import { describe, expect, it } from 'vitest';
import { fakeServices, intercept, runningShop, type World } from '../../../test/support/fake-services.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { DataLayout } from '../../services/data-layout.ts';

type Request = Parameters<World['plan']>[0];

const uploads = { data: ['uploads'] };
const on = (...names: string[]): Partial<ServiceSpec> => ({ ...uploads, hosts: { names, roles: [] } });
const accepting = (request: Request): Request => ({ ...request, options: { acceptEmptyData: true } });
const refusalsOf = async (world: World, request: Request): Promise<string> =>
  (await world.plan(request)).refusals.map(({ code, seen, next }) => `${code}: ${seen}; ${next}`).join('\n');

/** The host has files in `uploads`, and reports them unless the next release lists it. */
function fill(world: World, nodeId: string): void {
  intercept(world, nodeId, 'facts', (request) => {
    const { nextData } = request as { nextData?: DataLayout };
    const isKept = nextData?.directories.some(({ path }) => path === 'uploads') ?? true;
    world.host(nodeId).facts.leftData = { paths: isKept ? [] : ['uploads'] };
  });
}

describe('a deployment that leaves a directory behind', () => {
  it('needs --accept-empty-data if the directory has files, and nothing if it is empty', async () => {
    const world = await runningShop(uploads);
    const renamed = world.upload('2', { data: ['media'] });
    expect(await refusalsOf(world, renamed)).toBe('');
    fill(world, 'h1');
    expect(await refusalsOf(world, renamed)).toMatch(
      /^data: shop no longer sees its files in uploads on h1; keep uploads under `data`.*run `claudecluster deploy.* --accept-empty-data`$/,
    );
    expect(await refusalsOf(world, { ...renamed, isOlderClient: true })).toContain('upgrade this client');
    expect(await refusalsOf(world, world.upload('3', { data: ['uploads', 'media'] }))).toBe('');
    expect((await world.plan(accepting(renamed))).notes).toContain('shop no longer sees its files in uploads on h1');
  });

  it('does not give up missing data with that flag', async () => {
    const world = await runningShop(uploads);
    fill(world, 'h1');
    expect((await world.run(accepting(world.upload('2', { data: ['media'] })))).outcome).toBe('committed');
    expect(world.calls).not.toContain('acceptEmptyData h1');
  });

  it.each<[string, (world: World) => unknown]>([
    ['is offline', (world) => Object.assign(world.host('h2'), { online: false })],
    ['has an older package', (world) => Object.assign(world.host('h2').info, { lastContract: 7 })],
    [
      'does not answer',
      (world) => intercept(world, 'h2', 'facts', () => Promise.reject(new ClusterError('unavailable', 'no answer'))),
    ],
  ])('needs the flag if a host %s, but other deployments do not', async (_, cause) => {
    const world = await runningShop(on('h1', 'h2'));
    cause(world);
    const renamed = world.upload('2', { ...on('h1', 'h2'), data: ['media'] });
    expect(await refusalsOf(world, renamed)).toContain('uploads on h2 (h2 could not check');
    expect(await refusalsOf(world, world.upload('3', on('h1', 'h2')))).toBe('');
  });

  it.each([true, false])('after a removal is refused only with --keep-data (%s)', async (keepData) => {
    const world = await runningShop(uploads);
    await world.run({ action: 'remove', options: { keepData } });
    expect((await refusalsOf(world, world.upload('2', { data: ['media'] }))).includes('uploads on h1')).toBe(keepData);
    expect((await refusalsOf(world, world.upload('3', on('h2')))).includes('`hosts: [h1]`')).toBe(keepData);
    expect(await refusalsOf(world, world.upload('4', uploads))).toBe('');
  });
});

it('a change of HOME that leaves files behind names the line that keeps them', async () => {
  const world = await runningShop();
  world.host('h2').facts.leftData = { paths: [], home: '/.claudecluster/state' };
  expect(await refusalsOf(world, world.upload('2'))).toMatch(
    /HOME changes.* on h2; set `HOME: {expand: \$STATE_DIRECTORY}`/,
  );
  expect(await refusalsOf(world, { action: 'restart' })).toBe('');
});

it('a database under `writable` stops a deployment until `data` has it, and other files do not', async () => {
  const spec = { v: 2, writable: ['var'], hosts: { names: ['h1'], roles: [] } } satisfies Partial<ServiceSpec>;
  const world = await runningShop(spec);
  const written = { files: ['var/db/*', 'var/log/*'], counts: [1, 3], unsearched: [] };
  world.host('h1').facts.writable = { paths: ['var'], written };
  expect(await refusalsOf(world, world.upload('2', spec))).toBe('');
  world.host('h1').facts.writable = { paths: ['var'], written: { ...written, databases: ['var/db/*'] } };
  expect(await refusalsOf(world, world.upload('3', spec))).toMatch(
    /database files in var .* from `writable` to `data`/,
  );
  expect(await refusalsOf(world, accepting(world.upload('4', spec)))).toBe('');
  expect(await refusalsOf(world, world.upload('5', { ...spec, writable: ['var/log'], data: ['var/db'] }))).toBe('');
  expect(await refusalsOf(world, { action: 'restart' })).toBe('');
});

describe('a deployment that takes a service off the host with its files', () => {
  it.each([
    [/`hosts` takes shop away from its data on h1; set `hosts: \[h1\]`.*services move shop --to h2/, on('h2')],
    [/`hosts` takes shop away from its data on h1/, { hosts: { names: ['h2'], roles: [] } }],
    [
      /takes the web process of shop away from its data on h1/,
      { ...on('h1', 'h2'), web: { hosts: { names: ['h2'], roles: [] } } },
    ],
  ])('is refused: %s', async (text, spec) => {
    const world = await runningShop(uploads);
    const request = world.upload('2', spec);
    expect(await refusalsOf(world, request)).toBe('');
    fill(world, 'h1');
    expect(await refusalsOf(world, request)).toMatch(text);
    expect((await world.run(accepting(request))).outcome).toBe('committed');
  });

  it('is refused while that host has the files, but no release', async () => {
    const world = await runningShop(uploads);
    await world.run({ action: 'remove', options: { keepData: true } });
    world.host('h1').broken.add('2');
    await world.deploy('2', uploads);
    expect(await refusalsOf(world, world.upload('3', on('h2')))).toContain('set `hosts: [h1]`');
    expect(await refusalsOf(world, world.upload('4', on('h1')))).toBe('');
  });

  it('may add a host', async () => {
    const world = await runningShop(uploads);
    fill(world, 'h1');
    expect(await world.plan(world.upload('2', on('h1', 'h2')))).toMatchObject({ refusals: [], notes: [] });
  });
});

it.each<[string, Partial<ServiceSpec>]>([
  ['data', uploads],
  ['database', { v: 2, database: 'postgres' }],
])('a service whose %s has left the cluster needs the flag to start empty', async (_, spec) => {
  const world = fakeServices();
  world.host('h1').unset.add('DATABASE_URL');
  world.host('h2').unset.add('DATABASE_URL');
  await world.deploy('1', { ...spec, hosts: { names: ['h2'], roles: [] } });
  world.hosts.delete('h2');
  const request = world.upload('2', { ...spec, hosts: { names: ['h1'], roles: [] } });
  expect(await refusalsOf(world, request)).toMatch(
    /was on h2, which left the cluster, so it starts empty; .*snapshots restore/,
  );
  expect((await world.run(accepting(request))).outcome).toBe('committed');
  expect(await refusalsOf(world, world.upload('3', spec))).toBe('');
});

it.each<[Partial<ServiceSpec>, boolean, Partial<ServiceSpec>, boolean]>([
  [{}, true, { imageDefaults: ['user'] }, true],
  [{}, false, { imageDefaults: ['user'] }, false],
  [{}, true, { imageDefaults: [], imageUser: 'root' }, false],
  [{}, true, {}, false],
  [{ imageDefaults: ['user'] }, true, { imageDefaults: ['user'] }, false],
])(
  'after an image with %j was removed, keeping its data: %s, one with %j is refused: %s',
  async (before, keepData, after, isRefused) => {
    const ofImage = { v: 2, image: {} } as const;
    const world = await runningShop({ ...ofImage, ...before });
    await world.run({ action: 'remove', options: { keepData } });
    const refusals = await refusalsOf(world, world.upload('2', { ...ofImage, ...after }));
    expect(refusals).toMatch(isRefused ? /ran as app before its removal.*`defaults: false`/s : /^$/);
  },
);
