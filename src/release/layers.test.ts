import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { PassThrough } from 'node:stream';
import * as fc from 'fast-check';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { tempDir } from '../../test/support/temp.ts';
import { createDisk, namesIn, switchLink } from '../base/files.ts';
import { isUpToDate, publishTree } from '../guard/assets/trees.ts';
import { importList } from '../guard/service/releases/import.ts';
import { markLostLayer } from '../guard/service/releases/lost-layers.ts';
import { findReleaseDamage, markDamaged, readDamage } from '../guard/trial/release-integrity.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { createSharedHash } from '../root/service/verify.ts';
import { createServiceBase } from '../services/base-directory.ts';
import { writeServiceTree } from '../services/testing/service-tree.ts';
import { copyOf, ensureCopy } from '../services/writable.ts';
import { rootClock } from '../systemd/program-ports.ts';
import { chooseLayerPaths, layerEntriesMin } from './choose-layers.ts';
import { sendRelease } from './exchange.ts';
import { readList } from './hash.ts';
import { incomingPath } from './incoming.ts';
import { findUnmounted, layersDir, layerTree, mountsDir, readLayers } from './layers.ts';
import { createList, type ListEntry, pathIn, type ReleaseSource, withoutContents } from './list.ts';
import { prune } from './prune.ts';
import { receiveRelease } from './receive.ts';
import { readSpec } from './service-tree.ts';
import { releasePath } from './store.ts';
import { compareRelease, createLocator, listOfTree, readOwnList } from './stored-list.ts';
import { deleteTrees } from './trash.ts';
import { hashServiceTreeSync } from './tree-hash.js';
import { changedDuringUpload } from './upload.ts';
import { verifyRelease } from './verify.ts';

const synced = vi.hoisted(() => ({ paths: [] as string[], fileSystems: 0 }));
vi.mock('node:fs/promises', async (original) => {
  const real = await original<typeof import('node:fs/promises')>();
  const open: typeof real.open = async (path, ...rest) => {
    const handle = await real.open(path, ...rest);
    const sync = handle.sync.bind(handle);
    return Object.assign(handle, { sync: () => sync().then(() => void synced.paths.push(String(path))) });
  };
  return { ...real, open };
});
vi.mock('node:child_process', async (original) => {
  const real = await original<typeof import('node:child_process')>();
  const execFile = (...args: Parameters<typeof real.execFile>) => {
    if (args[0] === '/bin/sync') synced.fileSystems += 1;
    return real.execFile(...args);
  };
  return { ...real, execFile };
});

type Files = Record<string, string>;

const filler = (dir: string, count = layerEntriesMin): Files =>
  Object.fromEntries(Array.from({ length: count }, (_, index) => [`${dir}/${index}`, '']));
const library = 'node_modules/lib/index.js';
const dependencies = { ...filler('node_modules'), [library]: 'library' };

function scratch(): string {
  const dir = tempDir('layers');
  onTestFinished(() => deleteTrees([dir]));
  return dir;
}

/** A text that begins with `->` is the target of a link. */
function pack(files: Files, spec: Partial<ServiceSpec> = {}): ReleaseSource {
  const dir = scratch();
  for (const [path, text] of Object.entries(files).filter(([, text]) => text.startsWith('->'))) {
    fs.mkdirSync(dirname(join(dir, path)), { recursive: true });
    fs.symlinkSync(text.slice(2), join(dir, path));
  }
  writeServiceTree(dir, spec, Object.fromEntries(Object.entries(files).filter(([, text]) => !text.startsWith('->'))));
  const list = listOfTree({ path: dir, tree: hashServiceTreeSync(dir) });
  return { list, locate: ({ path }) => ({ file: pathIn(dir, path) }) };
}

function createHost() {
  const base = join(scratch(), 'shop');
  createServiceBase(base);
  let current = '';

  /** Sends the release as a build does, or with `keepsTimes` as a peer does. */
  async function receive(source: ReleaseSource, { layered = true, keepsTimes = false } = {}): Promise<string> {
    const { hash } = source.list;
    const options = { inbox: scratch(), hash, bytesMax: 2 ** 30, reserveBytes: 0 };
    fs.mkdirSync(incomingPath(options.inbox, hash), { recursive: true });
    const there = new PassThrough();
    const back = new PassThrough();
    const { signal } = new AbortController();
    const upload = keepsTimes ? undefined : { current, nowS: 1_800_000_000 };
    const checks = { isOnlyAttempt: true, trustsLstat: readDamage(base).length === 0 };
    await Promise.all([
      sendRelease(source, { input: back, output: there, signal }, changedDuringUpload),
      receiveRelease({ ...options, ...checks, store: base, upload }, { input: there, output: back, signal }),
    ]);
    await importList({ ...options, base, share: true, layered });
    switchLink(join(base, 'dist'), `releases/${hash}`);
    current = hash;
    return hash;
  }

  const at = (hash: string, path: string): string => String(createLocator(base, hash)(path));
  return {
    base,
    at,
    receive,
    deploy: (files: Files = {}, spec = {}) => receive(pack({ ...dependencies, ...files }, spec)),
    ids: (hash: string) => readLayers(base, hash).map(({ id }) => id),
    /** Changes a file so that lstat shows nothing. */
    damage(hash: string, path: string): void {
      const { size, mtime } = fs.lstatSync(at(hash, path));
      fs.writeFileSync(at(hash, path), 'x'.repeat(size));
      fs.utimesSync(at(hash, path), mtime, mtime);
    },
  };
}

/** Lists a release as its units see it. It follows the links as systemd does, and uses none of our readers. */
function describeMounted(base: string, hash: string): string[] {
  const find = (dir: string, prefix: string): string[] => {
    const common = `${prefix}/%P %y %m %U:%G %l`;
    const args = [dir, '-type', 'f', '-printf', `${common} %s %T@\n`, '-o', '-printf', `${common}\n`];
    return execFileSync('find', args, { encoding: 'utf8' }).replace('/ d', ' d').split('\n');
  };
  const release = releasePath(base, hash);
  const record = join(mountsDir(base), hash);
  const mounted = namesIn(record)
    .filter((name) => name.endsWith('.to'))
    .flatMap((name) => {
      const mountPoint = fs.readlinkSync(join(record, name));
      expect(fs.readdirSync(mountPoint)).toEqual([]);
      return find(fs.readlinkSync(join(record, name.replace('to', 'from'))), mountPoint.slice(release.length));
    });
  return [...new Set([...find(release, ''), ...mounted])].sort();
}

it('an import syncs the files that it has written and its directories, and not the whole file system', async () => {
  const host = createHost();
  const large = { ...filler('node_modules/more', 1_000), ...filler('pictures', 1_000), 'src/kept.js': 'kept' };
  Object.assign(synced, { paths: [], fileSystems: 0 });
  await host.deploy(large);
  expect(synced.fileSystems).toBe(1);

  Object.assign(synced, { paths: [], fileSystems: 0 });
  const hash = await host.deploy({ ...large, 'src/new.js': 'new', 'src/copied.js': 'kept' });
  const inTree = synced.paths.flatMap((path) => path.split(`${hash}.partial`).slice(1));
  const directories = ['', '/.claudecluster', '/node_modules', '/pictures', '/src'];
  const files = ['/.claudecluster/version.json', '/src/copied.js', '/src/new.js'];
  expect(inTree.sort()).toEqual([...directories, ...files].sort());
  expect(synced.fileSystems).toBe(0);
});

it('a small copy of the writable directories is synced file by file, and a large one with its file system', async () => {
  const host = createHost();
  const copy = async (files: Files): Promise<string[]> => {
    const hash = await host.deploy(files, { v: 2, writable: ['cache'] });
    Object.assign(synced, { paths: [], fileSystems: 0 });
    await ensureCopy(host.base, hash, 'writable');
    return synced.paths.flatMap((path) => path.split(new RegExp(`${hash}\\.\\w+`)).slice(1)).sort();
  };
  const small = await copy({ 'cache/a': 'a', 'cache/deep/b': 'b', 'cache/link': '->a' });
  expect([small, synced.fileSystems]).toEqual([['', '/cache', '/cache/a', '/cache/deep', '/cache/deep/b'], 0]);
  expect([await copy(filler('cache', 1_000)), synced.fileSystems]).toEqual([[], 1]);
});

it('layered and flat storage give the same tree through any series of releases', { timeout: 120_000 }, async () => {
  const large = ['node_modules', 'apps/web/node_modules', 'node_modules/a/vendor', '.venv'];
  // Some of these sort between a layer's directory and its contents, or right after them.
  const dirs = fc.constantFrom(...large, 'node_modules-x', 'node_modules.d', 'node_modules0', 'apps/web', 'src');
  const paths = fc.tuple(dirs, fc.constantFrom('x', 'é y', 'deep/er/z')).map((parts) => parts.join('/'));
  const release = fc.record({
    filled: fc.subarray(large, { maxLength: 2 }),
    changes: fc.dictionary(paths, fc.constantFrom('', 'one', 'two', '#!run', '->../src'), { maxKeys: 5 }),
    layered: fc.constantFrom(true, true, true, false),
  });
  let layersSeen = 0;
  const property = fc.property(fc.array(release, { minLength: 3, maxLength: 4 }), async (series) => {
    const flat = createHost();
    const host = createHost();
    const files: Files = {};
    for (const { filled, changes, layered } of series) {
      const source = pack(Object.assign({}, Object.assign(files, changes), ...filled.map((dir) => filler(dir))));
      const hash = await flat.receive(source, { layered: false });
      await host.receive(source, { layered });
      for (const { base } of [flat, host]) await prune(base, 0);
      expect(describeMounted(host.base, hash)).toEqual(describeMounted(flat.base, hash));
      expect(findReleaseDamage(host.base, hash)).toBe('');
      const list = readList(flat.base, hash) ?? expect.unreachable();
      const mountPoints = readLayers(host.base, hash).map(({ path }) => path);
      expect(readOwnList(host.base, hash)?.entries).toEqual(withoutContents(list, mountPoints).entries);
      expect(namesIn(layersDir(host.base))).toEqual(host.ids(hash).sort());
      layersSeen += mountPoints.length;
    }
  });
  await fc.assert(property, { seed: Number(process.env.SEED ?? 1), numRuns: 4, endOnFailure: true });
  expect(layersSeen).toBeGreaterThan(0);
});

describe('the choice of layers', () => {
  function choose(counts: Record<string, number>, spec: object = {}): string[] {
    const dirs = new Set(Object.entries(counts).flatMap(([dir, count]) => Object.keys(filler(dir, count))));
    for (const dir of dirs) if (dir.includes('/')) dirs.add(dirname(dir));
    const entries = [...dirs].map(
      (path): ListEntry => ({ path, kind: 'dir', mode: 0, size: 0, content: '', mtimeS: 0 }),
    );
    return chooseLayerPaths(
      createList(entries, () => Buffer.alloc(0)),
      spec as ServiceSpec,
    );
  }

  it('takes the outermost large directories of dependencies that a unit can name', () => {
    const counts = { 'node_modules/a/node_modules': 500, 'web/.venv': 500, vendor: 499, src: 900, 'a %i/vendor': 500 };
    expect(choose(counts)).toEqual(['node_modules', 'web/.venv']);
  });

  it('takes the eight largest', () => {
    const dirs = Array.from({ length: 10 }, (_, index) => `${index}/vendor`);
    expect(choose(Object.fromEntries(dirs.map((dir, index) => [dir, 500 + index])))).toEqual(dirs.slice(2));
  });

  it.each([
    { writable: ['web'] },
    { writable: ['web/vendor'] },
    { workspace: 'web', assets: { '/lib/': 'vendor' } },
    { workspace: 'apps/shop', built: { output: 'out' }, assets: { '/lib/': 'web' } },
    { static: { dir: '.' } },
    { quorum: {} },
    { unit: 'shop.service' },
  ])('leaves a directory in the release with %j', (spec) => expect(choose({ 'web/vendor': 500 }, spec)).toEqual([]));
});

describe('a layer', { timeout: 60_000 }, () => {
  it('that is unchanged is neither imported nor compared, but every hash covers it', async () => {
    const { base, at, deploy, ids } = createHost();
    const first = await deploy();
    fs.appendFileSync(at(first, library), 'any lstat would see this');
    const second = await deploy({ 'app.js': 'new' });
    expect(ids(second)).toEqual([ids(first)[0]]);
    await compareRelease(base, second);
    const damage = `${library} has different content`;
    await expect(verifyRelease(base, second)).rejects.toThrow(damage);
    await expect(createSharedHash(base)(second)).rejects.toThrow(damage);
    await expect(compareRelease(base, second, 'with-layers')).rejects.toThrow(damage);
    expect(findReleaseDamage(base, second)).toContain('has the hash');
  });

  it('that has changed links the unchanged files, and hashes them', async () => {
    const { at, deploy, ids, damage } = createHost();
    const first = await deploy();
    const second = await deploy({ 'node_modules/new.js': '2' });
    expect(ids(second)).not.toEqual(ids(first));
    expect(fs.lstatSync(at(second, library)).ino).toBe(fs.lstatSync(at(first, library)).ino);
    damage(second, library);
    await expect(deploy({ 'node_modules/new.js': '3' })).rejects.toThrow(`no intact copy of ${library}`);
  });

  it.each([{}, { 'app.js': 'new' }])('that is missing is damage, which an import of %j repairs', async (files) => {
    const { base, deploy } = createHost();
    const hash = await deploy();
    await deleteTrees([layersDir(base)]);
    await expect(compareRelease(base, hash)).rejects.toMatchObject({ code: 'verify-failed' });
    await deploy(files as Files);
    await verifyRelease(base, hash);
  });

  it.each(['layers', 'mounts'])('marks its release at a start after the loss of %s/', async (dir) => {
    const { base, deploy } = createHost();
    const hash = await deploy();
    const marksAtStart = (): string[] => {
      markLostLayer({ base, clock: rootClock, disk: createDisk() }, hash);
      return readDamage(base).map(({ why }) => why);
    };
    expect(marksAtStart()).toEqual([]);
    await deleteTrees([join(base, dir)]);
    expect(marksAtStart()).toEqual(['node_modules is missing']);
    await deploy();
    await verifyRelease(base, hash);
  });

  it('that is not mounted is noticed', async () => {
    const { base, deploy } = createHost();
    expect(findUnmounted(base, await deploy())?.path).toBe('node_modules');
  });

  it('is repaired in its directory, with the layers and the assets that share the file', async () => {
    const { base, at, deploy, damage } = createHost();
    const older = await deploy({ 'node_modules/old.js': '1' });
    const release = await deploy({}, { v: 2, domain: ['shop.example.com'], assets: { '/lib': 'node_modules/lib' } });
    const assets = scratch();
    await publishTree(assets, { base, release }, readSpec(releasePath(base, release)) as ServiceSpec, createDisk());
    expect(fs.readFileSync(join(assets, 'lib/index.js'), 'utf8')).toBe('library');
    const hash = await deploy();
    const mountInodes = (): number[] =>
      ['node_modules', 'node_modules/'].map((path) => fs.statSync(at(hash, path)).ino);
    const before = mountInodes();
    damage(hash, library);
    markDamaged(base, { release: older, why: '', at: '' });
    await deploy();
    for (const one of [older, release, hash]) await verifyRelease(base, one);
    expect(mountInodes()).toEqual(before);
    expect(isUpToDate(assets, releasePath(base, release))).toBe(false);
    expect(readDamage(base)).toEqual([]);
  });

  it.each([true, false])('neither comes nor goes in a repair (layered: %s)', async (layered) => {
    const { base, receive, ids, damage } = createHost();
    const source = pack(dependencies);
    const hash = await receive(source, { layered });
    damage(hash, library);
    await receive(source, { layered: !layered });
    await verifyRelease(base, hash);
    expect(ids(hash)).toHaveLength(layered ? 1 : 0);
  });

  it('stays as long as a release that has had it, also if that release gets other times', async () => {
    const { base, receive, ids } = createHost();
    const source = pack(dependencies);
    const hash = await receive(source);
    const mounted = ids(hash);
    await receive(source, { keepsTimes: true });
    await receive(pack({}));
    fs.mkdirSync(layerTree(base, `${'0'.repeat(64)}.partial`));
    await prune(base, 0, [hash]);
    expect(namesIn(layersDir(base))).toEqual([...mounted, ...ids(hash)].sort());
    await prune(base, 0);
    expect([layersDir(base), mountsDir(base)].flatMap(namesIn)).toEqual([]);
  });

  it('provides a `writable` directory, which is hashed for each copy', async () => {
    const { base, deploy, damage, ids } = createHost();
    const spec = { v: 2, writable: ['node_modules/lib'] };
    const hash = await deploy({}, spec);
    await ensureCopy(base, hash, 'writable');
    expect(ids(hash)).toHaveLength(1);
    expect(fs.readFileSync(join(copyOf(base, hash), library), 'utf8')).toBe('library');
    damage(hash, library);
    await expect(deploy({ 'app.js': 'new' }, spec)).rejects.toThrow(`no intact copy of ${library}`);
  });
});
