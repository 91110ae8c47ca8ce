import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { writeSource } from '../../../test/support/write-source.ts';
import { hashRelease } from '../../release/hash.ts';
import { checkServiceTree } from '../../release/service-tree.ts';
import { createData, dataRoot, listData, removeData } from '../../services/data.ts';
import { initialDataDir } from '../../services/initial-data.ts';
import { packService } from '../pack.ts';
import { packBuilt } from './pack-built.ts';

const root = realpathSync(tempDir('initial'));
afterAll(() => removeDir(root));

const newDir = (): string => join(mkdtempSync(join(root, 'dir-')), 'tree');
const filesIn = (cwd: string): string[] =>
  execFileSync('find', ['.', '-type', 'f', '-printf', '%P\n'], { cwd, encoding: 'utf8' })
    .split('\n')
    .filter(Boolean)
    .sort();

const named = 'initialData: [var/wiki/.htaccess, var/wiki/pages]';
const project = (fields: string, files: Record<string, string> = {}): string =>
  writeProject(root, {
    'claudecluster.yaml': `name: shop\nrun: sleep 9\ndata: [var/wiki]\n${fields}`,
    'var/wiki/.htaccess': 'Require all denied',
    'var/wiki/pages/café.txt': 'welcome',
    'var/wiki/cache/.gitkeep': '',
    'var/wiki/laptop.db': 'private',
    ...files,
  });

/** Packs, with `build` twice, and returns a host that has the release. */
async function deliver(path: string) {
  const { source, spec, recipe, notes } = await packService({ path, env: { PATH: process.env.PATH } });
  const [uploaded, state] = [newDir(), newDir()];
  await writeSource(source, uploaded);
  const release = recipe ? newDir() : uploaded;
  if (recipe) {
    const order = { id: 'a', recipe, source: source.list.hash, hosts: [], bytesMax: 1 << 30 };
    const built = await packBuilt(uploaded, { ...order, spec: { ...spec, built: { arch: 'x64' } } }, '');
    await writeSource(built.source, release);
    notes.push(...built.notes);
  }
  checkServiceTree('shop', release, await hashRelease(release, 'service'));
  const wiki = join(dataRoot(state), 'var/wiki');
  const start = (): string[] => {
    createData(state, spec, release);
    return filesIn(wiki);
  };
  return { notes: notes.join('\n'), uploaded, release, state, wiki, start };
}

const initial = ['.htaccess', 'pages/café.txt'];

describe.each(['', 'build: make\n'])('packing with %j', (build) => {
  it('uploads and lists only the data that `initialData` names', async () => {
    const { notes, uploaded, wiki, start } = await deliver(project(build + named));
    expect(filesIn(uploaded).join()).not.toContain('laptop.db');
    expect(notes).toMatch(/A new var\/wiki starts with .htaccess.*café.txt/);
    expect(notes).toContain('its other content (laptop.db) is not uploaded');
    expect(notes).not.toContain('visitors');
    expect(start()).toEqual(initial);
    for (const path of ['pages', ...initial]) expect(statSync(join(wiki, path)).mode & 0o200).toBe(0o200);
  });

  it('warns about each access rule that stays behind', async () => {
    const files = { 'var/wiki/a/b/.htaccess': '', 'lib/.htaccess': '', '.claudeclusterignore': 'lib/.ht*' };
    const { notes, start } = await deliver(project(build, files));
    expect(notes).toMatch(/rules var\/wiki\/.htaccess.*a\/b\/.htaccess do not reach.*`initialData`/);
    expect(notes).toMatch(/rule lib\/.htaccess does not reach.*claudeclusterignore/);
    expect(start()).toEqual([]);
  });

  it('refuses a rule that Apache would lack, until the manifest names it or it is ignored', async () => {
    const apache = `${build}packages: [libapache2-mod-php]\n`;
    const line = 'initialData: [var/wiki/.htaccess]';
    await expect(deliver(project(apache))).rejects.toMatchObject({ detail: { next: expect.stringContaining(line) } });
    expect((await deliver(project(apache + line))).start()).toEqual(['.htaccess']);
    expect((await deliver(project(apache, { '.claudeclusterignore': 'var/wiki/.htaccess' }))).start()).toEqual([]);
  });

  it('refuses initial data that is missing, outside `data`, or a link', async () => {
    await expect(deliver(project(`${build}initialData: var/wiki/typo`))).rejects.toThrow('typo does not exist');
    await expect(deliver(project(`${build}initialData: var`))).rejects.toThrow('claudecluster.yaml');
    const linked = project(build + named);
    symlinkSync('../laptop.db', join(linked, 'var/wiki/pages/link'));
    await expect(deliver(linked)).rejects.toThrow('cannot upload var/wiki/pages/link');
  });
});

it('a directory with data, such as a restored one, gets only the access rules that it lacks', async () => {
  const { wiki, start } = await deliver(project(named));
  mkdirSync(wiki, { recursive: true });
  writeFileSync(join(wiki, 'own'), '');
  expect(start()).toEqual(['.htaccess', 'own']);
  writeFileSync(join(wiki, '.htaccess'), 'changed');
  start();
  expect(readFileSync(join(wiki, '.htaccess'), 'utf8')).toBe('changed');
});

it('a directory that an earlier release left empty is filled once, and again after the data is removed', async () => {
  const { state, wiki, start } = await deliver(project('initialData: var/wiki/pages'));
  mkdirSync(join(wiki, 'old/empty'), { recursive: true });
  expect(start()).toEqual(['pages/café.txt']);
  expect(existsSync(join(wiki, 'old/empty'))).toBe(true);
  rmSync(join(wiki, 'pages/café.txt'));
  expect(start()).toEqual([]);
  expect(listData(state)).toEqual([join(dataRoot(state), 'var')]);
  await removeData(state);
  expect(start()).toEqual(['pages/café.txt']);
});

it('an interrupted copy leaves no partial directory, and the next start fills it', async () => {
  const { release, wiki, start } = await deliver(project(named));
  execFileSync('chmod', ['-R', 'u+w', release]);
  const unreadable = join(release, initialDataDir, 'var/wiki/z');
  symlinkSync('%', unreadable);
  expect(start).toThrow('malformed');
  expect(existsSync(wiki)).toBe(false);
  rmSync(unreadable);
  expect(start()).toEqual(initial);
});
