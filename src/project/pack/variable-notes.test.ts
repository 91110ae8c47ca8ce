import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { parseManifest } from '../manifest/manifest.ts';
import { packService } from '../pack.ts';
import { proposeManifest } from '../proposals/propose.ts';

const root = tempDir('variables');
afterAll(() => removeDir(root));

type Files = Record<string, string | Buffer>;

async function notesOf(fields: string, files: Files, secrets: string[] = []): Promise<string> {
  const common = { 'claudecluster.yaml': `name: shop\n${fields}`, 'package.json': '{}', '.gitignore': '*.local' };
  const path = writeProject(root, { ...common, ...files });
  const { notes } = await packService({ path, env: {}, listSecrets: async () => secrets });
  return notes.join('\n');
}

const built = 'run: a\nbuild: make\n';

it.each<[string, Files]>([
  ['VITE_A', { '.env': 'VITE_A=hidden' }],
  ['NEXT_PUBLIC_A', { '.env.local': '\ufeffA=1\r\nexport NEXT_PUBLIC_A = "hidden"\r\n' }],
  ['VITE_A', { '.env.production.local': Buffer.from('\ufeffVITE_A=hidden\r\n', 'utf16le') }],
  ['REACT_APP_A', { 'client/package.json': '{}', 'client/.env': 'REACT_APP_A=hidden' }],
  ['PUBLIC_A', { 'package.json': '{"devDependencies":{"@sveltejs/kit":"2"}}', '.env': 'PUBLIC_A=hidden' }],
])('a note names %s, but not its value, if only a file that is not uploaded has it', async (name, files) => {
  const notes = await notesOf(built, files);
  expect(notes).toContain(`\`${name}: VALUE\``);
  expect(notes).not.toContain('hidden');
});

it('a public variable that is only a secret gets the whole line of `buildSecrets`', async () => {
  const notes = await notesOf(`${built}buildSecrets: [TOKEN]`, { '.env': 'VITE_A=1' }, ['DB', 'TOKEN', 'VITE_A']);
  expect(notes).toContain('`buildSecrets: [TOKEN, VITE_A]`');
  expect(notes).not.toContain('VALUE');
});

it.each<[string, Files]>([
  [`${built}env: {VITE_A: b}`, {}],
  [`${built}buildSecrets: [VITE_A]`, {}],
  [built, { '.env.production': 'VITE_A=b' }],
  ['run: a\nbuild: VITE_A=b make', {}],
  ['run: a', {}],
])('no public variable is missing with %j and %j', async (fields, files) => {
  const env = 'VITE_A=1\n# VITE_B=1\nPUBLIC_KEY="a\nVITE_C=="';
  expect(await notesOf(fields, { '.env': env, ...files }, ['VITE_A'])).not.toMatch(/VITE_|PUBLIC_/);
});

it('a note names the variable with the commit if a script of the build asks git', async () => {
  const files = { 'package.json': '{"scripts":{"build":"echo $(git rev-parse HEAD) > stamp"}}' };
  expect(await notesOf('run: a\nbuild: npm run build', files)).toContain('$CLAUDECLUSTER_COMMIT');
  expect(await notesOf(built, files)).not.toContain('COMMIT');
});

it.each<[Files, string | undefined]>([
  [{ 'package.json': '{"scripts":{"start":"tsx a.ts"}}' }, 'production'],
  [{ 'package.json': '{"scripts":{"start":"NODE_ENV=test node a.js"}}' }, 'test'],
  [{ Procfile: 'worker: node a.js' }, 'production'],
  [{ Procfile: 'web: python3 a.py', 'package.json': '{}' }, undefined],
])('the proposal for %j has NODE_ENV %s', (files, value) => {
  const dir = writeProject(root, { 'a.js': '', 'a.ts': '', 'a.py': '', ...files });
  expect(parseManifest(proposeManifest(dir)?.text ?? '').env.NODE_ENV).toBe(value);
});

it.each<[string, string[], boolean]>([
  ['run: node a.js', [], true],
  ['run: node_modules/.bin/next start\nbuild: make', [], true],
  ['processes: {worker: node a.js}', [], true],
  ['run: node a.js\nenv: {NODE_ENV: staging}', [], false],
  ['run: node a.js\nrequires: [NODE_ENV]', [], false],
  ['run: env NODE_ENV=production node a.js', [], false],
  ['run: node a.js', ['NODE_ENV'], false],
  ['run: python3 a.py', [], false],
])('%j with the secrets %j gets a note on NODE_ENV: %s', async (fields, secrets, isNoted) => {
  expect((await notesOf(fields, {}, secrets)).includes('`NODE_ENV: production`')).toBe(isNoted);
});
