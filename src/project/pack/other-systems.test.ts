/** What a client on macOS or Windows does differently, as far as Linux can show it. */
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, win32 } from 'node:path';
import { afterAll, afterEach, expect, it, vi } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { temporaryRoot } from '../../base/temporary-root.ts';
import { pathBelow } from '../manifest/project.ts';
import { packService } from '../pack.ts';
import { proposeManifest } from '../proposals/propose.ts';
import { portableTarget } from './links.ts';
import { markExecutables } from './windows-modes.ts';

const root = tempDir('systems');
afterAll(() => removeDir(root));
afterEach(() => vi.restoreAllMocks());

const pretend = (platform: NodeJS.Platform) => vi.spyOn(process, 'platform', 'get').mockReturnValue(platform);
const env = { PATH: process.env.PATH, TMPDIR: root };
const elf = Buffer.from(`${'7f454c46020101'.padEnd(36, '0')}3e`.padEnd(256, '0'), 'hex');

it('on Windows, git and the content tell which files are executable, and git which are links', async () => {
  const path = writeProject(root, {
    'web/claudecluster.yaml': 'name: a\nrun: a',
    'web/marked é': 'x',
    'web/plain': 'x',
  });
  const web = join(path, 'web');
  const git = (...args: string[]): string => execFileSync('git', args, { cwd: web, encoding: 'utf8' }).trim();
  git('init', '--quiet', '..');
  writeFileSync(join(web, 'link'), 'plain');
  git('add', '.');
  git('update-index', '--chmod=+x', 'marked é');
  git('update-index', '--cacheinfo', `120000,${git('hash-object', 'link')},web/link`);
  writeFileSync(join(web, 'script'), '#!/bin/sh\n');
  writeFileSync(join(web, 'program'), elf);
  const describe = async (): Promise<string[]> =>
    (await packService({ path: web, env })).source.list.entries
      .filter(({ mode }) => mode !== 0o444)
      .map(({ path, kind }) => `${kind} ${Buffer.from(path, 'latin1')}`);
  expect(await describe()).toEqual(['dir .claudecluster']);
  pretend('win32');
  expect(await describe()).toEqual(['dir .claudecluster', 'link link', 'file marked é', 'file program', 'file script']);
});

it('on Windows, a file that an archive marks as executable stays so', () => {
  const entries = new Map(['a', 'b'].map((path) => [path, { path, kind: 'file' as const, sizeBytes: 0 }]));
  markExecutables({ root: '/x', entries }, (file) => file === '/x/b');
  expect([...entries.values()].map(({ kind }) => kind)).toEqual(['file', 'executable']);
});

it('on Windows, the only program of a directory is proposed by its content', () => {
  const dir = writeProject(root, { server: elf, README: 'x' });
  chmodSync(join(dir, 'README'), 0o755);
  pretend('win32');
  expect(proposeManifest(dir)?.text).toContain('run: ./server');
});

it.each<[string, string | null]>([
  ['..\\packages\\api', '../packages/api'],
  ['C:\\Apps\\shop\\packages\\api\\', '../packages/api'],
  ['c:\\apps\\SHOP\\node_modules', '.'],
  ['\\\\?\\C:\\Apps\\shop\\lib', '../lib'],
  ['S:\\lib', '../lib'],
  ['\\usr\\bin\\python3', '/usr/bin/python3'],
  ['C:\\usr\\bin\\python3', null],
  ['C:\\Apps\\shop2', null],
  ['D:\\Apps\\shop\\lib', null],
  ['\\\\server\\share\\lib', null],
  ['..\\..\\other', null],
])('on Windows, a link or junction to %s becomes %s', (written, target) => {
  expect(portableTarget(['C:\\Apps\\shop', 'S:\\'], 'node_modules/api', written, win32)).toBe(target);
});

it('on Windows, a path in the project gets slashes', () => {
  expect(pathBelow('C:\\shop', 'C:\\shop\\out\\summary.md', win32)).toBe('out/summary.md');
});

it("on Windows, packing refuses the user's profile", async () => {
  const path = writeProject(root, { 'NTUSER.DAT': '' });
  pretend('win32');
  await expect(packService({ path, env: { USERPROFILE: path } })).rejects.toThrow('your home directory');
});

it('a note names a virtual environment from Windows', async () => {
  const path = writeProject(root, { '.venv/pyvenv.cfg': 'home = C:\\Python313\r\nversion = 3.13.1\r\n' });
  expect((await packService({ path, env })).notes.join()).toContain('.venv was created on Windows');
});

it.each(['darwin', 'win32'] as const)(
  "on %s, archives are unpacked in the system's temporary directory",
  (platform) => {
    pretend(platform);
    expect(temporaryRoot({})).toBe(tmpdir());
  },
);

it('packing needs no program, no home and no temporary directory', async () => {
  const path = writeProject(root, { '.git/HEAD': '' });
  mkdirSync(join(root, 'empty'));
  const packed = await packService({ path, env: { PATH: join(root, 'empty'), TMPDIR: join(root, 'absent') } });
  expect(packed.version.version).toMatch(/^0\.0\.0\+/);
});
