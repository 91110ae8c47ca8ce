import * as fs from 'node:fs';
import { join, relative } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createCa } from '../../api/ca.ts';
import type { Progress } from '../../ports/transfer.ts';
import { type PackOptions, packService } from '../pack.ts';
import { cacheDirectory, openDigestCache } from './digest-cache.ts';
import type { ListedFile } from './draft.ts';

vi.mock('node:fs', async (original) => {
  const real = await original<typeof fs>();
  return { ...real, openSync: vi.fn(real.openSync), readFileSync: vi.fn(real.readFileSync) };
});

const root = fs.realpathSync(tempDir('digests'));
afterAll(() => removeDir(root));

/** Returns the file system's time, once it is later than that of all earlier changes. */
async function nextTick(): Promise<number> {
  const now = (): number => fs.statSync(fs.mkdtempSync(join(root, 'tick-'))).ctimeMs;
  const before = now();
  await expect.poll(now, { interval: 1 }).toBeGreaterThan(before);
  return now();
}

function setUp(files: Record<string, string | Buffer> = { 'a.js': 'one', 'lib/b.js': 'two' }) {
  const path = writeProject(root, files);
  const XDG_CACHE_HOME = fs.mkdtempSync(join(root, 'cache-'));
  const dir = join(XDG_CACHE_HOME, 'claudecluster/digests');
  const pack = async (options: Partial<PackOptions> = {}) => {
    await nextTick();
    const spies = [vi.mocked(fs.openSync).mockClear(), vi.mocked(fs.readFileSync).mockClear()];
    const { version, notes } = await packService({ path, env: { XDG_CACHE_HOME }, ...options });
    const opened = spies.flatMap((spy) => spy.mock.calls.map(([file]) => relative(path, String(file))));
    return { hash: version.buildHash, notes, read: opened.filter((file) => file in files).sort() };
  };
  const uncached = async (): Promise<string> => (await pack({ env: {} })).hash;
  return { path, dir, pack, uncached, cacheFile: () => join(dir, fs.readdirSync(dir)[0] ?? '') };
}

it('packing an unchanged project reads only its keys again, gives the same notes, and keeps the cache file', async () => {
  const { pack, cacheFile } = setUp({
    'bin/run': '#!/bin/sh\n',
    'node_modules/a/a.node': Buffer.from('cffaedfe0c000001'.padEnd(256, '0'), 'hex'),
    'größe.js': '',
    key: (await createCa('one')).keyPem,
  });
  const options = { manifestText: 'name: a\nrun: bin/run' };
  const first = await pack(options);
  expect([first.read.length, first.notes.length]).toEqual([6, 2]);
  const { ino } = fs.statSync(cacheFile());
  // Once for the note, and once for the list of private files.
  expect(await pack(options)).toEqual({ ...first, read: ['key', 'key'] });
  expect(fs.statSync(cacheFile()).ino).toBe(ino);
});

it('a cached pointer of Git LFS is still refused', async () => {
  const { pack } = setUp({
    'logo.png': `version https://git-lfs.github.com/spec/v1\noid sha256:${'7'.repeat(64)}\nsize 9\n`,
  });
  await expect(pack()).rejects.toThrow('logo.png');
  await expect(pack()).rejects.toThrow('logo.png');
});

it("a cached key is refused once a certificate beside it shows that it is a cluster's", async () => {
  const { keyPem, certPem } = await createCa('one');
  const { path, pack } = setUp({ key: keyPem });
  await pack();
  fs.writeFileSync(join(path, 'a.pem'), certPem);
  await expect(pack()).rejects.toThrow('cannot upload key');
});

it('a file that is rewritten with the same size and mtime is the only one that is read again', async () => {
  const { path, pack, uncached } = setUp();
  fs.utimesSync(join(path, 'a.js'), 1000, 1000);
  await pack();
  fs.writeFileSync(join(path, 'a.js'), 'ONE');
  fs.utimesSync(join(path, 'a.js'), 1000, 1000);
  expect(await pack()).toMatchObject({ read: ['a.js'], hash: await uncached() });
  expect((await pack()).read).toEqual([]);
});

it('a file whose time the clock has not passed is read each time', async () => {
  const { path, pack } = setUp();
  fs.utimesSync(join(path, 'a.js'), 4e9, 4e9);
  await pack();
  expect((await pack()).read).toEqual(['a.js']);
});

const listed = (change: Partial<ListedFile> = {}): ListedFile => ({
  ...{ path: 'a', kind: 'file', sizeBytes: 1, mtimeMs: 1.5, ctimeMs: 1.5, ino: 7, dev: -1, digest: 'ab'.repeat(32) },
  ...change,
});

it.each([{ path: 'b' }, { sizeBytes: 2 }, { mtimeMs: 1.501 }, { ctimeMs: 1.501 }, { ino: 8 }])(
  'the cache does not know a file with %j',
  (change) => {
    const { path, dir } = setUp();
    openDigestCache(path, dir).save([], [listed()]);
    const files = [listed({ digest: '' }), listed({ digest: '', ...change })];
    for (const file of files) openDigestCache(path, dir).recall(new Map([[file.path, file]]));
    expect(files.map(({ digest }) => digest)).toEqual([listed().digest, '']);
  },
);

it("the file system's clock tells whether a file can still change unnoticed, whatever the process's clock says", async () => {
  const { path, dir } = setUp();
  const { dev, ctimeMs } = fs.statSync(path);
  const nowMs = await nextTick();
  const files = [
    listed({ dev, ctimeMs }),
    listed({ dev, ctimeMs: nowMs + 600_000 }),
    // This clock is far behind, so only a later ctime proves that a tick is over.
    listed({ ctimeMs: 5000.25 }),
    listed({ ctimeMs: 5004.25 }),
    // FAT rounds an mtime down by up to two seconds.
    listed({ ctimeMs: 10.5, mtimeMs: 4000 }),
  ];
  vi.useFakeTimers({ now: nowMs + 3_600_000 });
  const isOld = openDigestCache(path, dir).readClock(files);
  vi.useRealTimers();
  expect(files.map(isOld)).toEqual([true, false, true, false, false]);
});

it.each<[string, (file: string) => void]>([
  ['is empty', (file) => fs.truncateSync(file, 0)],
  ['is half written', (file) => fs.truncateSync(file, 150)],
  ['has a wrong digest', (file) => fs.writeFileSync(file, fs.readFileSync(file).fill(1, 70, 72))],
])('a cache that %s is replaced', async (_, damage) => {
  const { pack, cacheFile } = setUp();
  const first = await pack();
  damage(cacheFile());
  expect(await pack()).toEqual(first);
  expect((await pack()).read).toEqual([]);
});

it('a cache that cannot be written fails no command and leaves no file', async () => {
  const { path, dir, pack, cacheFile } = setUp();
  const first = await pack();
  const file = cacheFile();
  fs.rmSync(file);
  fs.mkdirSync(file);
  expect(await pack()).toEqual(first);
  expect(fs.readdirSync(dir)).toHaveLength(1);
  expect(await pack({ env: { XDG_CACHE_HOME: writeProject(root, { claudecluster: '' }) } })).toEqual(first);
  expect(fs.readdirSync(path)).toEqual(['a.js', 'claudecluster.yaml', 'lib']);
});

it('a slow command that overwrites the cache of a later one causes no wrong digest', async () => {
  const { path, dir, pack, uncached } = setUp();
  const slow = openDigestCache(path, dir);
  const { size, mtimeMs, ctimeMs, ino } = fs.statSync(join(path, 'a.js'));
  await nextTick();
  fs.writeFileSync(join(path, 'a.js'), 'ONE');
  await Promise.all([pack(), pack()]);
  slow.save([], [listed({ path: 'a.js', sizeBytes: size, mtimeMs, ctimeMs, ino })]);
  expect((await pack()).hash).toBe(await uncached());
  expect(fs.readdirSync(dir)).toHaveLength(1);
});

it('a cache directory inside the project is not used, also through a link', async () => {
  const { path, pack } = setUp();
  fs.symlinkSync(path, `${path}-link`);
  for (const env of [{ HOME: path }, { XDG_CACHE_HOME: `${path}-link/cache` }]) await pack({ env });
  expect(fs.readdirSync(path)).toEqual(['a.js', 'claudecluster.yaml', 'lib']);
});

it('the cache of a project is removed after a month without use', async () => {
  const { dir, pack, cacheFile } = setUp();
  await pack();
  const used = cacheFile();
  const unused = join(dir, 'unused');
  fs.writeFileSync(unused, '');
  const longAgoS = Date.now() / 1000 - 31 * 86_400;
  for (const file of [used, unused]) fs.utimesSync(file, longAgoS, longAgoS);
  await pack();
  await pack({ path: writeProject(root) });
  expect([used, unused].map(fs.existsSync)).toEqual([true, false]);
});

it.each<[NodeJS.Platform, NodeJS.ProcessEnv, string | null]>([
  ['linux', { HOME: '/h', XDG_CACHE_HOME: '/x' }, '/x'],
  ['linux', { HOME: '/h', XDG_CACHE_HOME: 'relative' }, '/h/.cache'],
  ['darwin', { HOME: '/h' }, '/h/Library/Caches'],
  ['win32', { HOME: '/h', LOCALAPPDATA: '/l' }, '/l'],
  ['linux', { HOME: '' }, null],
])('on %s with %j, the cache is in %s', (platform, env, place) => {
  expect(cacheDirectory(env, platform)).toBe(place && `${place}/claudecluster/digests`);
});

it.each<[string, (file: string) => void]>([
  ['grows', (file) => fs.appendFileSync(file, 'x')],
  ['shrinks', (file) => fs.truncateSync(file, 300_000)],
  [
    'is rewritten with the same size and mtime',
    (file) => {
      fs.writeFileSync(file, 'x', { flag: 'r+' });
      fs.utimesSync(file, 1000, 1000);
    },
  ],
])('a file that %s while it is hashed is refused by name', async (_, change) => {
  const { path, pack, uncached } = setUp({ big: Buffer.alloc(1e6) });
  fs.utimesSync(join(path, 'big'), 1000, 1000);
  const once = vi.fn().mockImplementationOnce(change);
  const onProgress = ({ bytes, bytesTotal }: Progress): void => bytesTotal > 0 && bytes > 0 && once(join(path, 'big'));
  await expect(pack({ onProgress })).rejects.toMatchObject({
    code: 'refused',
    message: 'big changed while it was packed',
  });
  expect((await pack()).hash).toBe(await uncached());
});

it.each<[string, (file: string) => void]>([
  ['removed', (file) => fs.rmSync(file)],
  ['rewritten', (file) => fs.writeFileSync(file, 'ONE')],
  ['replaced by a link', (file) => [fs.rmSync(file), fs.symlinkSync('lib/b.js', file)]],
])('a file that is %s between listing and hashing is refused by name', async (_, change) => {
  const { path, pack } = setUp();
  const once = vi.fn().mockImplementationOnce(change);
  const onProgress = ({ filesTotal }: Progress): void => filesTotal > 0 && once(join(path, 'a.js'));
  await expect(pack({ onProgress })).rejects.toThrow('a.js changed while it was packed');
});

it('a directory that is swapped between listing and hashing, and swapped back, causes no wrong digest', async () => {
  const { path, pack, uncached } = setUp({ 'a/x': 'one', 'b/x': 'two' });
  for (const file of ['a/x', 'b/x']) fs.utimesSync(join(path, file), 1000, 1000);
  const move = (from: string, to: string): void => fs.renameSync(join(path, from), join(path, to));
  const swap = () => [move('a', 'c'), move('b', 'a'), move('c', 'b')];
  const once = vi.fn().mockImplementationOnce(swap);
  await pack({ onProgress: ({ filesTotal }) => filesTotal > 0 && once() });
  swap();
  expect((await pack()).hash).toBe(await uncached());
});

it('progress has no totals while files are listed, and counts cached files as hashed', async () => {
  const { path, pack } = setUp({ 'claudecluster.yaml': 'name: a\nrun: a', z: '123' });
  await pack();
  fs.writeFileSync(join(path, 'z'), '123456');
  const seen: string[] = [];
  await pack({ onProgress: (now) => seen.push(`${now.files}/${now.filesTotal} ${now.bytes}/${now.bytesTotal}`) });
  expect(seen).toEqual(['1/0 14/0', '2/0 20/0', '1/2 14/20', '1/2 20/20', '2/2 20/20']);
});
