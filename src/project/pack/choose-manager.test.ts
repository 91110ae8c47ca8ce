import { join } from 'node:path';
import { expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { proposeManifest } from '../proposals/propose.ts';
import { chooseManager, findUse, notesOnLockFiles } from './choose-manager.ts';
import { packageManagers } from './package-managers.ts';

type Files = Record<string, string>;
const root = tempDir('managers');
const project = (fields: object, files: Files): string =>
  writeProject(root, { 'package.json': JSON.stringify(fields), ...files });
const pnpm = (format = '9.0', more = ''): Files => ({ 'pnpm-lock.yaml': `lockfileVersion: '${format}'\n${more}\n` });
const yarn = (format: number): Files => ({ 'yarn.lock': `# Yarn\r\n__metadata:\r\n  version: ${format}\r\n` });
const npm = { 'package-lock.json': '{}' };
const devEngines = (packageManager: unknown): object => ({ devEngines: { packageManager } });
const ownVersion = '    packageManagerDependencies:\n      pnpm:\n        specifier: ^12.1.0\n        version: 12.3.0';

it.each<[string, string, object, Files]>([
  ['pnpm@7', 'format 5', {}, pnpm('5.4')],
  ['pnpm@8', 'format 6', {}, pnpm('6.0')],
  ['pnpm@9', 'its checksum of a patch', {}, pnpm('9.0', `patchedDependencies:\n  ms:\n    hash: ${'a'.repeat(26)}`)],
  ['pnpm@10', 'its checksum of a patch', {}, pnpm('9.0', `patchedDependencies:\n  ms:\n    hash: ${'a'.repeat(64)}`)],
  ['pnpm@11', 'its checksum of a patch', {}, pnpm('9.0', `patchedDependencies:\n  ms: ${'a'.repeat(64)}`)],
  ['pnpm@9.1.0', 'packageManager', { packageManager: 'pnpm@9.1.0+sha512.a' }, pnpm()],
  ['pnpm@^12.1.0', 'a list in devEngines', devEngines([{ name: 'bun' }, { name: 'pnpm', version: '^12.1.0' }]), pnpm()],
  ['pnpm@12.3.0', 'a locked range', devEngines({ name: 'pnpm', version: '^12.1.0' }), pnpm('9.0', ownVersion)],
  ['pnpm@8', 'an open range in engines', { engines: { pnpm: '>=7' } }, pnpm('6.0')],
  ['pnpm@>=8.6.0 8', 'a minimum in engines', { engines: { pnpm: '>=8.6' } }, pnpm('6.0')],
  ['pnpm@10', 'a URL as the version', { packageManager: "pnpm@https://a.test/'b'" }, pnpm()],
  ['pnpm@10', 'malformed fields', { ...devEngines(3), engines: [], packageManager: {} }, pnpm()],
  ['yarn@1', 'a lock file without metadata', {}, { 'yarn.lock': '' }],
  ['yarn@4.13', 'format 8', {}, yarn(8)],
  ['yarn@4', 'format 10', {}, yarn(10)],
  ['bun@1', 'the binary lock file', {}, { 'bun.lockb': '\0' }],
  ['bun@1.2.0', 'packageManager without a lock file', { packageManager: 'bun@1.2.0' }, {}],
  ['npm@*', 'engines, which npm does not enforce', { engines: { npm: '8' } }, npm],
  ['npm@*', 'the last installation', {}, { ...npm, ...yarn(8), 'node_modules/.package-lock.json': '' }],
])('the package manager is %s for %s', (expected, _, fields, files) => {
  const { manager, range } = chooseManager(project(fields, files));
  expect(`${manager.name}@${range}`).toBe(expected);
});

it('a package of a workspace has the manager of its root', () => {
  const top = project({ packageManager: 'pnpm@9.1.0' }, { ...pnpm(), 'apps/a/package.json': '{}' });
  expect(chooseManager(join(top, 'apps/a'), top)).toMatchObject({ root: top, range: '9.1.0' });
  expect(chooseManager(join(top, 'apps/a')).lockFile).toBeUndefined();
});

const propose = (fields: object, files: Files) =>
  proposeManifest(project({ scripts: { start: 'node a.js' }, ...fields }, { 'a.js': '', 'a.ts': '', ...files }), {
    build: { isUnattended: false },
  });

it.each<[string, object, Files]>([
  ['pnpm-lock.yaml counts. Delete package-lock.json', {}, { ...npm, ...pnpm() }],
  ['names pnpm, but the lock file is package-lock.json', { packageManager: 'pnpm@9.1.0' }, npm],
  [
    'add `"packageManager": "pnpm@9.1.0"`',
    {},
    { ...pnpm(), 'node_modules/.modules.yaml': 'packageManager: pnpm@9.1.0' },
  ],
])('a proposal has the note "%s"', (note, fields, files) => {
  expect(propose(fields, files)?.notes).toEqual([expect.stringContaining(note)]);
});

it.each([{ scripts: { start: 'bun run serve', serve: 'bun a.ts' } }, { scripts: {}, module: 'a.ts' }])(
  'a proposal starts Bun for %j',
  (fields) => expect(propose(fields, { 'bun.lock': '' })?.text).toContain('run: bun a.ts\n'),
);

it.each([
  ['npm install # not pnpm', true],
  ['npx --yes pnpm@10 install', false],
  ['npm i -g pnpm && make', false],
  ['pnpm install && npm run build', false],
  ['./install.sh && npm run build', false],
])('the script `%s` gets a note about an unused pnpm-lock.yaml: %s', (script, isNoted) => {
  const dir = project({}, pnpm());
  const uses = packageManagers.map((manager) => findUse(manager, dir));
  expect(notesOnLockFiles(uses, script)).toHaveLength(Number(isNoted));
});

it.each([
  ['allowBuilds:\n  sharp: false', 'add `"bcrypt": true` to `allowBuilds` in pnpm-workspace.yaml'],
  ['onlyBuiltDependencies: [sharp]', 'add "bcrypt" to `onlyBuiltDependencies`'],
])('the advice on a skipped script extends the setting %j of pnpm', (settings, advice) => {
  const { remedy } = chooseManager(project({}, pnpm())).manager.skippedScripts;
  expect(remedy(['bcrypt'], 'using pnpm v10.34.10', settings)).toBe(advice);
});
