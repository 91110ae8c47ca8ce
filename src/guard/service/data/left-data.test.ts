import {
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, posix } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { tempDir } from '../../../../test/support/temp.ts';
import { createDisk, switchLink } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { imageSettingsFile, withoutImageRoot } from '../../../ports/images.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { releasePath } from '../../../release/store.ts';
import { createData, dataRoot, excludedBy } from '../../../services/data.ts';
import { initialDataDir } from '../../../services/initial-data.ts';
import { readDataLayout } from '../../../services/read-data-layout.ts';
import { addServiceRelease, imageSettings } from '../../../services/testing/service-tree.ts';
import { earlierDataOf, recordPathChange } from './earlier-data.ts';
import { findLeftData } from './left-data.ts';

interface Manifest extends Partial<Pick<ServiceSpec, 'env' | 'expand'>> {
  data?: string[];
  /** Default: an image with the WORKDIR /app, in which /app/linked leads to /data. */
  isDirectory?: true;
  initial?: Record<string, string>;
  imageHome?: string;
}

const inSpec = (path: string): string => (path.startsWith('/') ? `_image${path}` : path);

function createService() {
  const dir = tempDir('left-data');
  const [base, state] = [join(dir, 'shop'), join(dir, 'state')];
  mkdirSync(join(base, 'releases'), { recursive: true });
  mkdirSync(state);
  let count = 0;
  const stage = ({ data = [], isDirectory, initial = {}, imageHome, ...fields }: Manifest) => {
    const placeOf = (path: string): string =>
      posix.resolve('/app', withoutImageRoot(path)).replace('/app/linked', '/data');
    const paths = data.map(inSpec);
    const spec = { ...fields, ...(paths.length > 0 && { data: paths }), ...(!isDirectory && { image: {} }) };
    const places = Object.fromEntries(paths.map((path) => [path, `_image${placeOf(path)}`]));
    const user = { uid: 1000, gid: 1000, name: 'app', isSubstitute: false };
    const settings = imageSettings({ places, user, env: imageHome ? { HOME: imageHome } : {} });
    const files = Object.entries(initial).map(([path, text]) => [join(initialDataDir, inSpec(path)), text]);
    if (!isDirectory) files.push([imageSettingsFile, JSON.stringify(settings)]);
    const hash = addServiceRelease(base, { v: 2, version: `1.0.${++count}`, ...spec }, Object.fromEntries(files));
    return { hash, spec, dir: releasePath(base, hash) };
  };
  type Release = ReturnType<typeof stage>;
  let running: Release | undefined;
  const start = (release: Release, mayRun = false): Release => {
    createData(state, release.spec, release.dir, [], { layouts: running ? [readDataLayout(running.dir)] : [], mayRun });
    running = release;
    return release;
  };
  const stored = (path: string): string => join(dataRoot(state), inSpec(path));
  /** Commits a release as the guard does, without starting it. */
  const commit = (manifest: Manifest): Release => {
    const release = stage(manifest);
    recordPathChange({ base, disk: createDisk(), clock: { randomId: () => String(count) } }, release.hash);
    switchLink(nodePaths(base).dist, join('releases', release.hash));
    return release;
  };
  mkdirSync(nodePaths(base).data);
  return {
    commit,
    launch: ({ spec, dir, hash }: Release): void => createData(state, spec, dir, [], earlierDataOf(base, hash)),
    state,
    stage,
    start,
    stored,
    deploy: (manifest: Manifest): Release => start(stage(manifest)),
    leftBy: (manifest: Manifest) =>
      findLeftData({ base, state }, running?.hash ?? '', readDataLayout(stage(manifest).dir)),
    write(file: string, text = 'order-1'): void {
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, text);
    },
    /** An image mounts the directory, and cannot follow a link below it. */
    read(path: string, below: string): string {
      const file = join(realpathSync(stored(path)), below);
      expect(realpathSync(file)).toBe(file);
      return readFileSync(file, 'utf8');
    },
  };
}

describe('a directory keeps its files', () => {
  it.each<[Manifest, Manifest, string]>([
    [{ data: ['db'] }, { data: ['/app/db'] }, 'rows'],
    [{ data: ['/app/db'] }, { data: ['db'] }, 'rows'],
    [{ data: ['linked'] }, { data: ['/data'] }, 'rows'],
    [{ data: ['/data'] }, { data: ['/app/linked'] }, 'rows'],
    [{ data: ['db'], isDirectory: true }, { data: ['/app/db'] }, 'rows'],
    [{ data: ['/app/db'] }, { data: ['db'], isDirectory: true }, 'rows'],
    [{ data: ['var/db'] }, { data: ['var'] }, 'db/rows'],
    [{ data: ['var/db'] }, { data: ['/app/var'] }, 'db/rows'],
    [{ data: ['/app/var/a/db'] }, { data: ['var'] }, 'a/db/rows'],
    [{ data: ['db'] }, { data: ['/app'] }, 'db/rows'],
  ])('from %j to %j, and in a rollback', (before, after, below) => {
    const { deploy, start, stored, write, read, leftBy } = createService();
    const [old = '', next = ''] = [before.data?.[0], after.data?.[0]];
    const first = deploy(before);
    write(join(stored(old), 'rows'));
    expect(leftBy(after)).toEqual({ paths: [] });
    const second = deploy(after);
    expect(read(next, below)).toBe('order-1');
    for (const [release, from, to] of [
      [first, [next, below], [old, 'rows']],
      [second, [old, 'rows'], [next, below]],
    ] as const) {
      write(join(stored(from[0]), from[1]), release.hash);
      start(release);
      expect(read(to[0], to[1])).toBe(release.hash);
    }
  });

  it('that the old release writes only after the new one has started', () => {
    const { deploy, stored, write, read } = createService();
    deploy({ data: ['var/db'] });
    deploy({ data: ['/app/var'] });
    write(join(stored('var/db'), 'rows'));
    expect(read('/app/var', 'db/rows')).toBe('order-1');
  });

  it('through one spelling after the other', () => {
    const { deploy, stored, write, read, leftBy } = createService();
    deploy({ data: ['var/db', '/app/var/files'] });
    for (const path of ['var/db', '/app/var/files']) write(join(stored(path), 'rows'), path);
    for (const data of [['/app/var/db', 'var/files'], ['/app/var'], ['var'], ['/app'], ['var/db', 'var/files']]) {
      expect(leftBy({ data })).toEqual({ paths: [] });
      deploy({ data });
      if (data.length === 1) expect(read(data[0] ?? '', `${data[0] === '/app' ? 'var/' : ''}db/rows`)).toBe('var/db');
    }
    expect([read('var/db', 'rows'), read('var/files', 'rows')]).toEqual(['var/db', '/app/var/files']);
  });

  it.each(['var', '/app/var'])('in the new parent %s, which gets the other files of the image', (parent) => {
    const { deploy, stored, write, read } = createService();
    deploy({ data: ['var/db'] });
    write(join(stored('var/db'), 'rows'));
    deploy({ data: [parent], initial: { [`${parent}/settings`]: 'default', [`${parent}/db/rows-wal`]: 'seed' } });
    expect([read(parent, 'settings'), read(parent, 'db/rows')]).toEqual(['default', 'order-1']);
    expect(existsSync(join(stored(parent), 'db/rows-wal'))).toBe(false);
  });

  it('if the first process starts after the commit, or only in a later release', () => {
    const { commit, launch, stored, write, read } = createService();
    launch(commit({ data: ['var/db'] }));
    write(join(stored('var/db'), 'rows'));
    launch(commit({ data: ['/app/var/db'] }));
    launch(commit({ data: ['/app/var'] }));
    expect(read('/app/var', 'db/rows')).toBe('order-1');
    commit({ data: ['var'] });
    commit({ data: ['/app'] });
    launch(commit({ data: ['/app'] }));
    expect(read('/app', 'var/db/rows')).toBe('order-1');
  });

  it('from the snapshot of a release that the host no longer has', () => {
    const { stage, start, stored, write, read } = createService();
    write(join(stored('db'), 'rows'));
    start(stage({ data: ['/app/db'] }), true);
    expect(read('/app/db', 'rows')).toBe('order-1');
  });

  it('and its exclusions from snapshots', () => {
    const { deploy, state } = createService();
    deploy({ data: ['db'] });
    const { spec } = deploy({ data: ['/app/db'] });
    expect(excludedBy(state, { ...spec, snapshots: { exclude: ['_image/app/db/big'] } })).toEqual([
      '.claudecluster-data/db/big',
    ]);
  });
});

it('an empty directory gives way to a link only if no process has mounted it', () => {
  const { deploy, stage, start, stored } = createService();
  const first = deploy({ data: ['db'] });
  mkdirSync(stored('/app/db'), { recursive: true });
  const second = start(stage({ data: ['/app/db'] }), true);
  expect(lstatSync(stored('/app/db')).isDirectory()).toBe(true);
  start(first, true);
  start(second);
  expect(realpathSync(stored('/app/db'))).toBe(realpathSync(stored('db')));
});

it('a directory that the running release has emptied stays its own', () => {
  const { commit, launch, stored, write } = createService();
  launch(commit({ data: ['db'] }));
  for (const path of ['db', '/app/db']) write(join(stored(path), 'rows'));
  const second = commit({ data: ['/app/db'] });
  launch(second);
  rmSync(join(stored('/app/db'), 'rows'));
  launch(second);
  expect(lstatSync(stored('/app/db')).isDirectory()).toBe(true);
});

it('a link whose directory was given up gets a new one', () => {
  const { deploy, start, stored } = createService();
  deploy({ data: ['db'] });
  const second = deploy({ data: ['/app/db'] });
  rmSync(stored('db'), { recursive: true });
  start(second, true);
  expect(existsSync(stored('/app/db'))).toBe(true);
});

describe('files stay behind', () => {
  it.each([[['media']], [[]], [['/srv/db']], [['db/part']], [['/app/db/part']]])(
    'if db becomes %j, unless it is empty',
    (data) => {
      const { deploy, stored, write, leftBy } = createService();
      deploy({ data: ['db'] });
      mkdirSync(join(stored('db'), 'a/b'), { recursive: true });
      write(join(stored('db'), 'server.pid'));
      expect(leftBy({ data }).paths).toEqual([]);
      write(join(stored('db'), 'a/b/rows'));
      expect(leftBy({ data }).paths).toEqual(['db']);
    },
  );

  it('not if the narrower path has them all', () => {
    const { deploy, stored, write, read, leftBy } = createService();
    deploy({ data: ['db'] });
    write(join(stored('db'), 'part/rows'));
    expect(leftBy({ data: ['/app/db/part'] }).paths).toEqual([]);
    deploy({ data: ['/app/db/part'] });
    expect(read('/app/db/part', 'rows')).toBe('order-1');
  });

  it('if the other spelling has files of its own, which stay too', () => {
    const { deploy, stored, write, read, leftBy } = createService();
    deploy({ data: ['db'] });
    for (const path of ['db', '/app/db']) write(join(stored(path), 'rows'), path);
    expect(leftBy({ data: ['/app/db'] }).paths).toEqual(['db']);
    deploy({ data: ['/app/db'] });
    expect([read('db', 'rows'), read('/app/db', 'rows')]).toEqual(['db', '/app/db']);
  });

  it('if they are on another disk, and would have to move into a parent', () => {
    const { deploy, stored, write, leftBy, state } = createService();
    write(join(state, '../disk/rows'));
    mkdirSync(stored('var'), { recursive: true });
    symlinkSync(join(state, '../disk'), stored('var/db'));
    deploy({ data: ['var/db'], isDirectory: true });
    expect(leftBy({ data: ['/app'] }).paths).toEqual(['var/db']);
    expect(leftBy({ data: ['var'], isDirectory: true }).paths).toEqual([]);
  });

  it('not if they are the unchanged initial data', async () => {
    const { deploy, stored, write, leftBy } = createService();
    deploy({ data: ['db'], initial: { 'db/rows': 'seed' } });
    expect(leftBy({}).paths).toEqual([]);
    // The clock of a file system is coarse.
    await vi.waitFor(() => {
      write(join(stored('db'), 'rows'), 'same');
      expect(leftBy({}).paths).toEqual(['db']);
    });
  });
});

describe('the files in HOME', () => {
  it.each<Manifest>([
    { env: { HOME: '/home/node' }, data: ['/home/node/.n8n'] },
    { imageHome: '/home/node' },
    { isDirectory: true, expand: { HOME: '$STATE_DIRECTORY/home' } },
  ])('stay behind with %j, unless they are caches', (after) => {
    const { deploy, write, leftBy, state } = createService();
    deploy({});
    for (const file of ['.cache/a', '.npm/a', '.ash_history', '.claudecluster-postgres/PG_VERSION'])
      write(join(state, file));
    expect(leftBy(after)).toEqual({ paths: [] });
    write(join(state, '.n8n/database.sqlite'));
    expect(leftBy(after)).toEqual({ paths: [], home: '/.claudecluster/state' });
  });

  it.each<Manifest>([
    { isDirectory: true },
    { env: { HOME: '/.claudecluster/state/' } },
    { imageHome: '/home/node', expand: { HOME: '$STATE_DIRECTORY' } },
  ])('stay in reach with %j', (after) => {
    const { deploy, write, leftBy, state } = createService();
    deploy({});
    write(join(state, '.n8n/database.sqlite'));
    expect(leftBy(after)).toEqual({ paths: [] });
  });

  it.each([['/home/node'], ['/home/node/.n8n']])(
    'stay behind in the data %s when HOME returns to its default',
    (path) => {
      const { deploy, stored, write, leftBy } = createService();
      deploy({ data: [path], env: { HOME: '/home/node' } });
      expect(leftBy({ data: [path] })).toEqual({ paths: [] });
      write(join(stored('/home/node/.n8n'), 'database.sqlite'));
      expect(leftBy({ data: [path] })).toEqual({ paths: [], home: '/home/node' });
      expect(leftBy({ data: [path], env: { HOME: '/home/node' } })).toEqual({ paths: [] });
    },
  );
});
