import { execFile } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { createDisk, switchLink } from '../base/files.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { readSpec } from '../release/service-tree.ts';
import { createServiceBase } from '../services/base-directory.ts';
import { createData, dataRoot } from '../services/data.ts';
import { initialDataDir, initialMarksDir } from '../services/initial-data.ts';
import { addServiceRelease } from '../services/testing/service-tree.ts';
import { copyOf, ensureCopy } from '../services/writable.ts';
import { orderMove, readMoves, recordCopy } from '../services/writable-move.ts';
import { asideDir } from '../services/writable-paths.ts';
import { findWrittenFiles } from '../services/written-files.ts';
import { type KeepDeps, keepWritten, lendWritten } from './keep-written.ts';

vi.mock('node:child_process', async (original) => {
  const real = await original<typeof import('node:child_process')>();
  // A wrapper hides the promisified form, which would go around the mock.
  return { ...real, execFile: vi.fn((...args: Parameters<typeof execFile>) => real.execFile(...args)) };
});

const root = tempDir('keep-written');
afterAll(() => removeDir(root));

type Files = Record<string, string>;

function write(dir: string, files: Files): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), text);
  }
}

function read(dir: string): Files {
  const files = readdirSync(dir, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const paths = files.map(({ parentPath, name }) => join(parentPath, name));
  return Object.fromEntries(paths.map((path) => [relative(dir, path), readFileSync(path, 'utf8')]));
}

/** The next `cp` writes these files and fails, as on a full disk. */
function failNextCopy(partial: Files): void {
  vi.mocked(execFile).mockImplementationOnce((program, _args, options) => {
    expect(program).toBe('cp');
    write(String(options?.cwd), partial);
    throw new Error('No space left on device');
  });
}

let count = 0;

/** The release `old` runs with `writable: [var]`, and `next` is staged. */
async function createHost(fields: Partial<ServiceSpec> = {}, files: Files = {}) {
  const base = join(root, `${++count}/services/shop`);
  const state = join(root, `${count}/state`);
  mkdirSync(dirname(base), { recursive: true });
  createServiceBase(base);
  const old = addServiceRelease(base, { v: 2, writable: ['var'] }, { 'var/settings': 'shipped' });
  const next = addServiceRelease(base, { v: 2, data: ['var'], ...fields }, files);
  await ensureCopy(base, old, 'writable');
  const clock = {
    randomId: () => `id${++count}`,
    wallIso: () => `time${++count}`,
    sleep: () => new Promise<void>((resolve) => setImmediate(resolve)),
  };
  const lines: string[] = [];
  const deps: KeepDeps = {
    ...{ base, state, clock, release: next },
    treeOf: (release) => copyOf(base, release),
    views: join(base, 'views'),
    findProcess: () => undefined,
    log: (line) => lines.push(line),
  };
  const install = (release: string): void => switchLink(join(base, 'dist'), `releases/${release}`);
  const order = (updateId: string, from = old, to = next, isBeside = false): void =>
    orderMove({ base, clock, disk: createDisk() }, { updateId, from, to, isBeside });
  const prepare = (): void =>
    createData(state, readSpec(join(base, 'releases', next)) ?? {}, join(base, 'releases', next));
  const start = (changes: Partial<KeepDeps> = {}): Promise<void> => {
    install(next);
    prepare();
    return keepWritten({ ...deps, ...changes });
  };
  install(old);
  return {
    ...{ base, state, old, next, deps, lines, install, order, prepare, start },
    written: join(copyOf(base, old), 'var'),
    data: join(dataRoot(state), 'var'),
    aside: () => Object.values(read(join(dataRoot(state), asideDir))),
    deploy(updateId: string): Promise<void> {
      order(updateId);
      return start();
    },
  };
}

it('the copy follows the last write of the previous release, and happens once', async () => {
  const host = await createHost();
  symlinkSync('/nowhere', join(host.written, 'link'));
  host.order('d-1');
  const remaining = ['worker.1', 'worker.1'];
  const findProcess = (): string | undefined => {
    if (remaining.length === 1) write(host.written, { 'a/orders': 'last' });
    return remaining.pop();
  };
  await Promise.all([host.start({ findProcess }), host.start({ findProcess: () => remaining[0] })]);
  expect([read(host.data), readlinkSync(join(host.data, 'link'))]).toEqual([
    { settings: 'shipped', 'a/orders': 'last' },
    '/nowhere',
  ]);
  write(host.data, { 'a/orders': 'newer' });
  await host.start();
  expect(read(host.data)['a/orders']).toBe('newer');
  expect(existsSync(join(dataRoot(host.state), asideDir))).toBe(false);
});

it('the guard closes the order only after the copy, and restored data then gets no old file back', async () => {
  const host = await createHost();
  const isOpen = (): boolean => {
    recordCopy({ ...host, disk: createDisk() });
    return readMoves(host.base, host.next) !== null;
  };
  host.order('d-1');
  await expect(host.start({ treeOf: () => join(root, 'unmounted') })).rejects.toThrow();
  expect(isOpen()).toBe(true);
  await host.start();
  expect(isOpen()).toBe(false);
  rmSync(dataRoot(host.state), { recursive: true });
  write(host.data, { restored: 'rows' });
  await host.start();
  expect(read(host.data)).toEqual({ restored: 'rows' });
});

it('initial data does not count as existing data', async () => {
  const initial = { [`${initialDataDir}/var/settings`]: 'initial', [`${initialDataDir}/var/INSTALL`]: '' };
  const host = await createHost({ dataDirectories: ['var/logs'] }, initial);
  await host.deploy('d-1');
  expect([read(host.data), existsSync(join(host.data, 'logs'))]).toEqual([{ settings: 'shipped' }, true]);
});

it("existing data stays, gets no journal or file of another database, and the release's files are kept aside", async () => {
  const host = await createHost();
  const existing = { 'a.db': 'data', 'level/CURRENT': 'data', 'b.db-wal': 'data', 'up/1': 'data' };
  write(host.data, existing);
  write(host.written, { 'a.db': 'a', 'a.db-wal': 'wal', 'b.db': 'b', 'level/5.log': 'log', 'up/2': 'new' });
  await host.deploy('d-1');
  expect(read(host.data)).toEqual({ ...existing, settings: 'shipped', 'up/2': 'new' });
  expect(host.aside()).toEqual(expect.arrayContaining(['a', 'wal', 'b', 'log']));
  expect(host.lines[0]).toContain('kept the existing data in var/');
});

it.each<Files>([{}, { photo: 'data' }])(
  'a second attempt replaces the copy of a failed one, beside %j',
  async (existing) => {
    const host = await createHost();
    write(host.data, existing);
    write(host.written, { 'a.db': 'first' });
    await host.deploy('d-1');
    write(host.data, { 'a.db': 'trial', 'a.db-wal': 'trial' });
    host.install(host.old);
    write(host.written, { 'a.db': 'second' });
    await host.deploy('d-2');
    expect(read(host.data)).toEqual({ ...existing, settings: 'shipped', 'a.db': 'second' });
    expect(host.aside().filter((text) => text === 'trial')).toHaveLength(2);
  },
);

it.each([
  ['a revert, the files of the running release count', 'd-1', 'after'],
  ['a later rollback, the committed data counts', 'd-2', 'committed'],
])('after %s', async (_, updateId, wanted) => {
  const host = await createHost();
  await host.deploy('d-1');
  recordCopy({ ...host, disk: createDisk() });
  write(host.data, { settings: 'committed' });
  host.order(updateId, host.next, host.old);
  write(host.written, { settings: 'after' });
  await host.deploy('d-3');
  expect(read(host.data)).toEqual({ settings: wanted });
});

it('a copy that a power cut has interrupted is repeated at the next start', async () => {
  const host = await createHost();
  write(host.written, { orders: 'complete' });
  await host.deploy('d-1');
  const mark = join(dataRoot(host.state), initialMarksDir, 'var/moved.json');
  writeFileSync(mark, JSON.stringify({ ...JSON.parse(readFileSync(mark, 'utf8')), finished: undefined }));
  write(host.data, { orders: 'comp' });
  await host.start();
  expect(read(host.data).orders).toBe('complete');
});

it('a copy that fails frees the disk, and a rest of it is not taken for existing data', async () => {
  const host = await createHost();
  write(host.written, { orders: 'complete' });
  failNextCopy({ orders: 'comp' });
  await expect(host.deploy('d-1')).rejects.toThrow('No space left');
  expect(read(host.data)).toEqual({});
  write(host.data, { orders: 'comp' });
  await host.start();
  expect(read(host.data).orders).toBe('complete');
});

it('a command of the new release copies nothing while the previous one is installed', async () => {
  const host = await createHost();
  host.order('d-1');
  host.prepare();
  await keepWritten(host.deps);
  expect(read(host.data)).toEqual({});
});

it('a releaseCommand works on existing data, and not on the files of the running release', async () => {
  const host = await createHost();
  write(host.data, { orders: 'data' });
  host.order('d-1');
  const { lent } = await lendWritten(host.deps, { isImage: false });
  expect([lent, read(host.data)]).toEqual([[], { orders: 'data' }]);
});

it.each([
  [['var/db'], { 'db/a': 'a' }],
  [['var/none'], {}],
])('`data: %j` gets its part of the directory', async (data, wanted) => {
  const host = await createHost({ data });
  write(host.written, { 'db/a': 'a' });
  await host.deploy('d-1');
  expect(read(host.data)).toEqual(wanted);
});

it.each(['has ended', 'was killed'])('a releaseCommand that %s has migrated the files that are copied', async (how) => {
  const host = await createHost();
  host.order('d-1');
  host.prepare();
  const loan = await lendWritten(host.deps, { isImage: false });
  write(host.data, { settings: 'migrated' });
  expect(read(host.written)).toEqual({ settings: 'migrated' });
  if (how === 'has ended') await loan.takeBack();
  write(host.written, { orders: 'later' });
  await host.deploy('d-1');
  write(host.written, { orders: 'not shared' });
  expect(read(host.data)).toEqual({ settings: 'migrated', orders: 'later' });
});

it('nothing is copied under a process that has started beside the old one', async () => {
  const host = await createHost();
  host.order('d-1');
  host.order('d-1', host.old, host.next, true);
  await host.start();
  expect(read(host.data)).toEqual({});
});

it('a start fails if it cannot reach the files of the previous release', async () => {
  const host = await createHost();
  host.order('d-1');
  await expect(host.start({ treeOf: () => join(root, 'unmounted') })).rejects.toMatchObject({ code: 'disk' });
  await host.start();
  expect(read(host.data)).toEqual({ settings: 'shipped' });
});

it('the search for written files leaves out shipped files and caches, and follows no link', async () => {
  const { base, old, written } = await createHost();
  expect(findWrittenFiles(base, old)).toEqual({ files: [], counts: [], databases: [], unsearched: [] });
  write(written, { settings: 'changed!', 'db/a.db': '', 'db/b.db': '', 'cache/page': '', 'server.pid': '' });
  symlinkSync(join(base, 'releases'), join(written, 'link'));
  expect(findWrittenFiles(base, old)).toEqual({
    files: ['var/*', 'var/db/*'],
    counts: [1, 2],
    databases: ['var/db/*'],
    unsearched: [],
  });
  write(written, { '.pki/cert9.db': '', '.n8n/database.sqlite': '', 'production_cache.sqlite3': '' });
  expect(findWrittenFiles(base, old).databases).toEqual(['var/.n8n/*', 'var/db/*']);
});
