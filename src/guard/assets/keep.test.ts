import {
  chmodSync,
  existsSync,
  linkSync,
  lstatSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { createHost } from '../../../test/support/service-guard.ts';
import { type ServiceSpec, staticCommand } from '../../ports/services.ts';
import { serviceStampFile } from '../../release/tree-hash.js';
import { assetsBeside, assetsIndex, keepsAssets, readKeptAssets, reclaimableBytes } from '../../services/assets.ts';
import type { HostRequest } from '../../services/service-host.ts';
import { rulesFile } from '../../services/site-rules.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { applyWithAssets } from './keep.ts';

async function setUp() {
  const host = await createHost();
  const { base, deps } = host;
  const root = assetsBeside(base);
  let wallMs = 0;
  deps.clock = { ...deps.clock, wallIso: () => new Date(wallMs).toISOString() };
  const log = vi.fn();
  const request = (one: HostRequest) => applyWithAssets(deps, one, log);
  const stage = (release: string) => request({ verb: 'assets', release });
  return {
    ...{ ...host, root, log, request, stage },
    add: (text: string, files = {}, spec: Partial<ServiceSpec> = {}) =>
      addServiceRelease(
        base,
        { v: 2, domain: ['shop.test'], port: 3000, assets: { '/assets': 'public' }, ...spec },
        { 'public/a.js': text, ...files },
      ),
    source: (release: string, path = 'public/a.js') => join(base, 'releases', release, path),
    served: (release: string, path = 'assets/a.js') => join(root, 'shop', release, path),
    kept: () => readKeptAssets(root, 'shop').map(({ release }) => release),
    async deploy(release: string) {
      await stage(release);
      await host.activate(release, `d-${release.slice(0, 8)}`);
      host.start();
      await host.commit(`d-${release.slice(0, 8)}`);
    },
    async passDay() {
      for (let hour = 0; hour <= 24; hour++, wallMs += 3_600_000) await request({ verb: 'assets' });
    },
  };
}

it('neither a service without assets nor an unconfirmed upload publishes anything', async () => {
  const { request, stage, add, v2, root } = await setUp();
  await stage(v2);
  await request({ verb: 'import', release: add('1') });
  expect(existsSync(root)).toBe(false);
});

it('published assets have no dotfile, no manifest and nothing behind a link', async () => {
  const { stage, add, source, served } = await setUp();
  const names = ['.env', '.git/x', 'claudecluster.yaml', 'claudecluster.staging.yaml', 'ü/b.js', '../private/keys/key'];
  const files = Object.fromEntries(names.map((name) => [join('web/public', name), 'x']));
  const assets = { '/assets': 'public', '/linked': 'way/keys', '/missing': 'none' };
  const release = add('1', files, { assets, workspace: 'web' });
  symlinkSync('private', source(release, 'web/way'));
  symlinkSync('../private', source(release, 'web/public/dir'));
  symlinkSync('../private/keys/key', source(release, 'web/public/file'));
  await stage(release);
  expect(readdirSync(served(release, ''), { recursive: true }).sort()).toEqual([
    '.published.json',
    'assets',
    'assets/ü',
    'assets/ü/b.js',
  ]);
});

it('an asset is a hard link, or a copy if the server could not read that', async () => {
  const { stage, add, source, served } = await setUp();
  const release = add('1', { 'public/b.js': 'b' });
  chmodSync(source(release, 'public/b.js'), 0o600);
  await stage(release);
  expect(lstatSync(served(release)).ino).toBe(lstatSync(source(release)).ino);
  const both = [source(release, 'public/b.js'), served(release, 'assets/b.js')];
  expect(both.map((file) => lstatSync(file).mode & 0o777)).toEqual([0o600, 0o444]);
});

it('the repair of a release reaches its assets', async () => {
  const { stage, add, source, served, request, v2 } = await setUp();
  const release = add('good');
  await stage(release);
  writeFileSync(source(release), 'evil');
  const repairs = { 'public/a.js': 'good', [serviceStampFile]: readFileSync(source(release, serviceStampFile)) };
  for (const [path, text] of Object.entries(repairs)) {
    writeFileSync(source(release, 'new'), text);
    renameSync(source(release, 'new'), source(release, path));
  }
  await request({ verb: 'import', release: v2 });
  expect(readFileSync(served(release), 'utf8')).toBe('good');
});

it('after a day only the installed release, its rollback target and the latest staged one keep their assets', async () => {
  const { stage, deploy, add, kept, passDay, served, v1, v2, root } = await setUp();
  const [a, b, c, d] = [add('a'), add('b'), add('c'), add('d')];
  for (const release of [a, b, c]) await deploy(release);
  await stage(d);
  expect(kept()).toEqual([d, c, b, a]);
  await passDay();
  expect([kept(), existsSync(served(a))]).toEqual([[d, c, b], false]);
  for (const without of [v2, v1]) await deploy(without);
  await passDay();
  expect(keepsAssets(root)).toBe(false);
});

it('a damaged index of assets is rebuilt, also for a pruned release', async () => {
  const { stage, add, kept, source, root } = await setUp();
  const [a, b] = [add('a'), add('b')];
  await stage(a);
  rmSync(source(a, ''), { recursive: true });
  writeFileSync(assetsIndex(root, 'shop'), '[{"rel');
  await stage(b);
  expect(kept()).toEqual([b, a]);
});

it.each([0, 1, 2, 3])(
  'staging fails if publishing ends after %i changes, and a repeat completes it',
  async (changes) => {
    const { stage, add, kept, world, root } = await setUp();
    const release = add('a');
    world.changesLeft = changes;
    await expect(stage(release)).rejects.toMatchObject({ code: 'disk' });
    expect(kept()).toEqual([]);
    world.changesLeft = Infinity;
    await stage(release);
    expect(readdirSync(join(root, 'shop')).sort()).toEqual([release, 'index.json']);
  },
);

it('a full disk gets back the space that only old assets take', async () => {
  const { stage, add, source, served, base, world, request } = await setUp();
  const big = { 'public/big.js': 'x'.repeat(1e6) };
  const [a, b] = [add('a'.repeat(1e5), big), add('b')];
  linkSync(source(a, 'public/big.js'), source(b, 'public/big.js'));
  for (const release of [a, b]) await stage(release);
  expect(reclaimableBytes(dirname(base))).toBe(0);
  rmSync(source(a, ''), { recursive: true });
  expect(reclaimableBytes(dirname(base))).toBe(1e5 + 3 * 4096);
  world.full = true;
  await request({ verb: 'assets', lackBytes: 1e9 });
  expect([served(a), served(b)].map(existsSync)).toEqual([false, true]);
});

it('neither failing assets nor a failing proxy prevent a rollback', async () => {
  const { stage, deploy, add, root, deps, log, kept, request, activate, view } = await setUp();
  const [a, b] = [add('a'), add('b')];
  await deploy(a);
  const seen: string[][] = [];
  const route = async (): Promise<never> => {
    seen.push(kept());
    throw new Error('down');
  };
  deps.unit.proxy = { route, openRequests: async () => 0, counters: route };
  await stage(b);
  expect(seen).toEqual([[b, a]]);
  await activate(b);
  rmSync(root, { recursive: true });
  writeFileSync(root, '');
  await stage(a);
  await request({ verb: 'rollback', updateId: 'd-2', epoch: 1 });
  expect([view().installed, log.mock.calls.length]).toEqual([a, 2]);
});

it('a release that starts without staging, as in a restore, gets its assets', async () => {
  const { request, add, kept } = await setUp();
  const release = add('a');
  await request({
    verb: 'activate',
    release,
    updateId: 'd-2',
    epoch: 1,
    trialMs: 9000,
    healthTimeoutMs: 5000,
    bootsMax: 3,
  });
  expect(kept()).toEqual([release]);
});

it("a site's rules accompany its assets, unless they are a link", async () => {
  const { stage, add, source, served } = await setUp();
  const spec = { static: { dir: 'public' }, run: [staticCommand] };
  const [plain, linked] = [add('a', { [`public/${rulesFile}`]: '{}' }, spec), add('b', {}, spec)];
  symlinkSync('a.js', source(linked, `public/${rulesFile}`));
  for (const release of [plain, linked]) await stage(release);
  expect([plain, linked].map((release) => readdirSync(served(release, '')).includes(rulesFile))).toEqual([true, false]);
});
