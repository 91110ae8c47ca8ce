import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { TestLayer } from '../../test/support/images.ts';
import { createImageHost, imageWith, pack } from '../../test/support/pack-image.ts';
import { changeBetween, createComparer } from '../agent/services/releases/compare-releases.ts';
import { layerEntriesMin } from './choose-layers.ts';
import { hardLinksDir } from './hard-links.ts';
import { readList } from './hash.ts';
import { admitList } from './incoming.ts';
import { layerSource, readLayers } from './layers.ts';
import { createList, encodeList } from './list.ts';
import { prepareTree } from './prepared-tree.ts';
import { releasePath } from './store.ts';
import { createLocator } from './stored-list.ts';
import { deleteTrees } from './trash.ts';
import { verifyRelease } from './verify.ts';

vi.mock('node:fs', { spy: true });

const programBytes = 200_000;
const program = { content: randomBytes(programBytes), mode: 0o755 };
const linksTo = (path: string, count: number) =>
  Object.fromEntries(Array.from({ length: count }, (_, index) => [`${path}${index}`, { hardLink: path }]));
const filler = (dir: string, count: number) =>
  Object.fromEntries(Array.from({ length: count }, (_, index) => [`${dir}/${index}`, '']));
/** /usr becomes a layer. */
const system = { ...filler('usr/share', layerEntriesMin), 'usr/bin/tool': program, ...linksTo('usr/bin/tool', 20) };

function createHost(bytesMax?: number) {
  const host = createImageHost(bytesMax);
  onTestFinished(() => deleteTrees([host.base]));
  const at = (hash: string, path: string): string => String(createLocator(host.base, hash)(`_image/${path}`));
  return {
    base: host.base,
    at,
    inodes: (hash: string, paths: string[]) => new Set(paths.map((path) => fs.lstatSync(at(hash, path)).ino)).size,
    modes: (hash: string, paths: string[]) =>
      paths.map((path) => (fs.lstatSync(at(hash, path)).mode & 0o777).toString(8)),
    async deploy(...layers: TestLayer[]): Promise<string> {
      const packed = await pack(imageWith(layers), { bytesMax: bytesMax ?? 2 ** 30 });
      await host.receive(packed);
      await host.install(packed);
      return (await verifyRelease(host.base, packed.source.list.hash)).hash;
    },
  };
}

describe('the hard links of an image', () => {
  it('share one inode, across a layer of the release and from one release to the next', async () => {
    const host = createHost();
    const outside = {
      'opt/tool': { hardLink: 'usr/bin/tool' },
      ...linksTo('opt/tool', 2),
      ...filler('opt/many', 1_000),
    };
    const first = await host.deploy(system, outside);
    expect(host.inodes(first, ['usr/bin/tool', 'usr/bin/tool19', 'opt/tool', 'opt/tool1'])).toBe(1);

    Array.from(await prepareTree(host.base, first, 0));
    const second = await host.deploy(system, { ...outside, 'opt/another': { hardLink: 'usr/bin/tool' } });
    expect(host.inodes(second, ['opt/another', 'opt/tool', 'opt/tool1'])).toBeLessThanOrEqual(2);
    const third = await host.deploy(system, outside, { 'usr/page': 'new' });
    expect(host.inodes(third, ['usr/bin/tool', 'usr/bin/tool19', 'opt/tool', 'opt/tool1'])).toBe(1);
    expect(fs.lstatSync(host.at(third, 'usr/bin/tool7')).ino).toBe(fs.lstatSync(host.at(first, 'opt/tool')).ino);
  });

  it('count once towards the size limit, the size in the plan and the disk space of a change', async () => {
    const bytesMax = 4 * 1024 ** 2;
    const host = createHost(bytesMax);
    const small = await host.deploy();
    const hash = await host.deploy(system);
    const { sizeBytes, spec } = await pack(imageWith([system]));
    expect(Math.round(sizeBytes / programBytes)).toBe(1);
    // The layer is skipped, because both releases have it.
    const next = await host.deploy(system, { page: 'new' });
    expect(Math.round((await createComparer()(host.base, next, spec, [hash])).sizeBytes / programBytes)).toBe(1);
    const [before, list] = [small, hash].map((one) => readList(host.base, one) ?? expect.unreachable());
    expect(changeBetween(before as never, list as never).addedBytes).toBeLessThan(2 * programBytes);

    const unmarked = list?.entries.filter(({ path }) => !path.startsWith(hardLinksDir)) ?? [];
    const copies = createList(unmarked, () => Buffer.alloc(0));
    expect(() => admitList(encodeList(copies), copies.hash, bytesMax)).toThrow('push limit');
    const apart = { ...list, entries: list?.entries.map((entry, mtimeS) => ({ ...entry, mtimeS })) };
    expect(() => admitList(encodeList(apart as never), hash, bytesMax)).toThrow('push limit');
  });

  it('are read once for a hash', async () => {
    const host = createHost();
    const hash = await host.deploy(system);
    vi.mocked(fs.openSync).mockClear();
    await verifyRelease(host.base, hash);
    expect(vi.mocked(fs.openSync).mock.calls.filter(([path]) => String(path).includes('bin/tool'))).toHaveLength(1);
  });

  it('are repaired under all their names, also in an earlier release', async () => {
    const host = createHost();
    const tools = { 'opt/tool': program, ...linksTo('opt/tool', 3) };
    const first = await host.deploy(tools);
    const second = await host.deploy(tools, { page: 'new' });
    fs.appendFileSync(host.at(second, 'opt/tool2'), 'damage');
    await host.deploy(tools, { page: 'new' }).catch(() => host.deploy(tools, { page: 'new' }));
    await verifyRelease(host.base, first);
    for (const hash of [first, second]) expect(host.inodes(hash, ['opt/tool', 'opt/tool0', 'opt/tool2'])).toBe(1);
  });

  it('become copies on a file system without hard links', async () => {
    const host = createHost();
    const { linkSync } = await vi.importActual<typeof fs>('node:fs');
    vi.mocked(fs.linkSync).mockImplementation((from, to) =>
      String(to).includes('_image') ? expect.unreachable('EPERM') : linkSync(from, to),
    );
    onTestFinished(() => void vi.mocked(fs.linkSync).mockReset());
    const hash = await host.deploy({ 'opt/tool': program, ...linksTo('opt/tool', 2) });
    expect(host.inodes(hash, ['opt/tool', 'opt/tool0', 'opt/tool1'])).toBe(3);
    expect(fs.lstatSync(host.at(hash, 'opt/tool1')).mtimeMs).toBe(fs.lstatSync(host.at(hash, 'opt/tool')).mtimeMs);
  });

  it('never join files that are only equal, which an application would then change together', async () => {
    const host = createHost();
    const database = { content: randomBytes(100_000) };
    const seed = { 'seed/live.db': database, 'seed/empty.db': database };
    const paths = Object.keys(seed);
    expect(host.inodes(await host.deploy(seed), paths)).toBe(2);
    expect(host.inodes(await host.deploy(seed, linksTo('seed/empty.db', 3)), paths)).toBe(2);
  });
});

describe("the owner's write bit", () => {
  const template = { 'usr/seed/page': 'page', 'usr/seed/sealed': { content: 'x', mode: 0o444 }, 'srv/run': '#!' };
  const paths = ['', 'usr/', 'usr/seed', 'usr/seed/page', 'usr/seed/sealed', 'srv', 'srv/run'];
  const modes = ['755', '755', '755', '644', '444', '755', '755'];

  it('is on the directories and files of an image, in a layer and after a repair, and on nothing else', async () => {
    const host = createHost();
    const hash = await host.deploy(system, template);
    expect(host.modes(hash, paths)).toEqual(modes);
    expect(host.modes(hash, ['..', '../.claudecluster', '../.claudecluster/image.json'])).toEqual([
      '555',
      '555',
      '444',
    ]);

    for (const path of ['usr/seed/page', 'srv/run']) fs.appendFileSync(host.at(hash, path), 'damage');
    await host.deploy(system, template).catch(() => host.deploy(system, template));
    expect(host.modes(hash, paths)).toEqual(modes);
  });

  it('is added to the directories of a layer that an older host has stored', async () => {
    const host = createHost();
    const first = await host.deploy(system, template);
    const layers = readLayers(host.base, first).map((layer) => layerSource(host.base, layer));
    execFileSync('find', [...layers, releasePath(host.base, first), '-type', 'd', '-exec', 'chmod', '555', '{}', '+']);
    expect(host.modes(await host.deploy(system, template, { page: 'new' }), paths)).toEqual(modes);
  });
});
