import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { ClusterError } from '../../errors.ts';
import { packService, type TargetNode } from '../pack.ts';

const root = tempDir('mistakes');
afterAll(() => removeDir(root));

const nodes: TargetNode[] = [
  { nodeId: 'n1', role: 'voter', platform: { arch: 'x64', node: '20.19.2', python: '3.13.5' } },
  { nodeId: 'n2', role: 'worker', platform: { arch: 'arm64', node: '24.1.0', python: '3.11.2' } },
  { nodeId: 'offline', role: 'worker' },
];
const project = (lines: string, files: Record<string, string | Buffer> = {}): string =>
  writeProject(root, { 'claudecluster.yaml': `name: a\n${lines}`, ...files });

/** The notes, or the refusal. */
const verdictOn = (path: string, known: TargetNode[] = nodes): Promise<string> =>
  packService({ path, nodes: known, env: { TMPDIR: root } }).then(
    ({ notes }) => notes.join('\n'),
    ({ message, detail }: ClusterError) => `refused: ${[message, detail.seen, detail.wanted, detail.next].join(' | ')}`,
  );

const header = (hex: string): Buffer => Buffer.from(hex.padEnd(256, '0'), 'hex');
const elf = (machine: string): Buffer => header(`${'7f454c46020101'.padEnd(36, '0')}${machine}`);
const binaries = {
  x64: elf('3e'),
  arm64: elf('b7'),
  ia32: elf('03'),
  mac: header('cffaedfe0c000001'),
  universal: header('cafebabe00000002'),
  windows: header(`${'4d5a90'.padEnd(120, '0')}40000000504500006486`),
};

it.each<[string, RegExp]>([
  ['run: ./mac', /^refused: run: .*macOS arm64 .*Linux x64 on n1; Linux arm64 on n2/],
  ['run: ./universal', /^refused.*macOS/],
  ['run: a\nreleaseCommand: ./windows', /^refused: releaseCommand: .*Windows x64/],
  ['run: ./x64', /^refused.*for Linux x64 \| a program for Linux arm64 on n2 \| limit `hosts`/],
  ['run: [sh, -c, "echo; A=1 exec ./mac"]', /^refused/],
  ['run: env A=1 ./mac', /^refused/],
  ['run: ./x64\nhosts: n1', /^$/],
  ['run: ./ia32\nhosts: [role: voter]', /^$/],
  ['run: [sh, -c, "./x64 || ./arm64"]', /^$/],
  ['run: cat ./mac', /^$/],
])('the program of %j is compared with the selected hosts', async (lines, verdict) => {
  expect(await verdictOn(project(lines, binaries))).toMatch(verdict);
});

it('without a cluster, a program for Linux may have any architecture', async () => {
  expect(await verdictOn(project('run: ./arm64', binaries), [])).toBe('');
  expect(await verdictOn(project('run: ./mac', binaries), [])).toMatch(
    /^refused.*macOS arm64 \| a program for Linux \|/,
  );
});

it.each<[string, string, string, RegExp]>([
  ['version = 3.11.9', '/usr/bin/python3', 'n2', /^$/],
  ['version = 3.11.9', '/usr/bin/python3', 'n1, n2', /^refused.*with Python 3\.11\.9 \| Python 3\.13 on n1 \|/],
  ['version_info = 3.1.0.final.0', '/usr/bin/python3', 'n2', /^refused.*3\.1\.0 .*3\.11/],
  [
    'version = 3.12.1',
    '/usr/bin/python3.12',
    'n1',
    /^\.venv needs Python 3\.12 as \/usr\/bin\/python3\.12.*3\.13 on n1/,
  ],
  ['version = 3.12.1', '/usr/bin/python3', 'offline', /^$/],
])('a virtual environment with %s and %s is compared with %s', async (config, python, hosts, verdict) => {
  const dir = project(`run: .venv/bin/python\nhosts: ${hosts}`, { '.venv/pyvenv.cfg': config, '.venv/bin/pip': '' });
  symlinkSync('python3', join(dir, '.venv/bin/python'));
  symlinkSync(python, join(dir, '.venv/bin/python3'));
  expect(await verdictOn(dir)).toMatch(verdict);
});

it('a note names the hosts whose Node.js is outside engines.node', async () => {
  const verdictWith = (node: string) =>
    verdictOn(project('run: a', { 'package.json': JSON.stringify({ engines: { node } }) }));
  expect(await verdictWith('>=22')).toMatch(/>=22 .*Node.js 20.19.2 on n1\.$/);
  expect([await verdictWith('>=20'), await verdictWith('latest')]).toEqual(['', '']);
});

it('a note names only the packages that have no native module for a host', async () => {
  const dir = project('run: a\nhosts: n1', {
    'node_modules/bcrypt/prebuilds/darwin-arm64/bcrypt.node': binaries.mac,
    'node_modules/bcrypt/prebuilds/linux-x64/bcrypt.glibc.node': binaries.x64,
    'node_modules/@img/sharp-darwin-arm64/sharp.node': binaries.mac,
    'node_modules/@img/sharp-linux-x64/sharp.node': binaries.x64,
    'node_modules/fsevents/fsevents.node': binaries.universal,
    'node_modules/.pnpm/sqlite3@5/node_modules/sqlite3/build/Release/a.node': binaries.mac,
    'node_modules/@next/swc-linux-x64-musl/a.node': binaries.x64,
    'v/lib/python3.13/site-packages/psycopg2/_psycopg.cpython-313-aarch64-linux-gnu.so': binaries.arm64,
  });
  const named = 'sqlite3 (only macOS arm64), @next/swc (only Linux with musl x64) and psycopg2 (only Linux arm64)';
  expect(await verdictOn(dir)).toContain(`${named} have no native module for Linux x64 on n1.`);
  expect(await verdictOn(dir, [])).toMatch(/^sqlite3 [^,]* and @next\/swc \([^)]*\) have .* for Linux\. /);
});

it('Git LFS pointers and empty submodules are refused until they are ignored, also in a subdirectory', async () => {
  const pointer = `version https://git-lfs.github.com/spec/v1\noid sha256:${'7'.repeat(64)}\nsize 48213\n`;
  const repository = project('', {
    '.git/HEAD': '',
    '.gitmodules': '[submodule "a"]\r\n\tpath = web/theme\r\n[submodule "b"]\r\n\tpath = web/lib\r\n',
    'web/claudecluster.yaml': 'name: a\nrun: a',
    'web/logo.png': pointer,
    'web/about-lfs.md': `${pointer}is a pointer`,
    'web/lib/a.js': '',
    'web/node_modules/a/logo.png': pointer,
    'web/node_modules/a/.gitmodules': 'path = docs',
  });
  for (const name of ['theme', 'empty', 'node_modules/a/docs']) mkdirSync(join(repository, 'web', name));
  const ignoring = (rules: string): Promise<string> => {
    writeFileSync(join(repository, 'web/.claudeclusterignore'), rules);
    return verdictOn(join(repository, 'web'));
  };
  expect(await ignoring('')).toMatch(/^refused: .* of logo\.png \| .*`git lfs pull`/);
  expect(await ignoring('/logo.png')).toMatch(/^refused: .* of theme \| .*`git submodule update/);
  expect(await ignoring('/logo.png\ntheme')).toBe('');
});

it('one package of a workspace gets the root or `pnpm deploy` as the remedy', async () => {
  const api = {
    'api/claudecluster.yaml': 'name: a\nrun: a',
    'api/package.json': '{"name":"api","dependencies":{"pg":"8"}}',
    'api/node_modules/.keep': '',
    'node_modules/pg/index.js': '',
  };
  const npm = project('', { ...api, 'package.json': '{"workspaces":["api"]}' });
  expect(await verdictOn(join(npm, 'api'))).toMatch(new RegExp(`^This .* lacks pg.* root, ${npm}\\.$`));
  const pnpm = project('', { ...api, 'pnpm-workspace.yaml': '' });
  symlinkSync('../../node_modules/pg', join(pnpm, 'api/node_modules/pg'));
  expect(await verdictOn(join(pnpm, 'api'))).toMatch(/^refused.*`pnpm --filter api deploy --prod DIR`, or .* root/);
});

it('the result of `pnpm deploy` is packed without its link back to the workspace', async () => {
  const files = { 'out/claudecluster.yaml': 'name: a\nrun: a', 'out/package.json': '{"name":"api"}' };
  const out = join(project('', { ...files, 'pnpm-workspace.yaml': '', 'api/a.js': '' }), 'out');
  mkdirSync(join(out, 'node_modules/.pnpm/node_modules'), { recursive: true });
  symlinkSync('../../../../api', join(out, 'node_modules/.pnpm/node_modules/api'));
  expect(await verdictOn(out)).toBe('');
});

it.each<[string, RegExp]>([
  ['run: a\nenv:\n  DB: $STATE_DIRECTORY/db', /`DB: \{expand: \$STATE_DIRECTORY\/db\}`/],
  [`run: a\nenv:\n  PATH: bin:$\{PATH}\n  X: $HOME`, /PATH and X .*`PATH: \{expand: "bin:\$\{PATH\}"\}`/],
  ['run: a\nenv: {A: $2b$10$ABC/d, B: 5$, C: pa$Sword, D: {expand: $HOME}}', /^$/],
  ['run: java $JAVA_OPTS -jar a.jar', /passes \$JAVA_OPTS as one argument/],
  [`run: sh -c "psql '$DATABASE_URL'"`, /\$DATABASE_URL in single quotes/],
  [`run: [sh, -c, "java $JAVA_OPTS \\"it's $PORT\\" | awk '{print $NF}'"]`, /^$/],
])('the variables in %j get a note if they would surprise', async (lines, verdict) => {
  expect(await verdictOn(project(lines))).toMatch(verdict);
});
