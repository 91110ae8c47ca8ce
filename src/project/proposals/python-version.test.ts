import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { packService } from '../pack.ts';
import { proposeManifest } from './propose.ts';

const root = tempDir('python-version');
afterAll(() => removeDir(root));

/** Without `build`, it packs with the proposed manifest. */
async function notesOf(files: Record<string, string>, build?: string): Promise<string> {
  const path = writeProject(root, { 'main.py': '', ...files });
  const proposed = proposeManifest(path, { build: { isUnattended: false } })?.text;
  const manifestText = build === undefined ? proposed : `name: shop\nrun: a\nbuild: ${build}`;
  const platform = { arch: 'x64', python: '3.11.2' };
  const nodes = [{ nodeId: 'n1', role: 'voter' as const, labels: {}, platform, outdatedFor9: null }];
  return (await packService({ path, manifestText, nodes, env: { XDG_CACHE_HOME: root } })).notes.join();
}
const uv = (range: string) => ({ 'uv.lock': '', 'pyproject.toml': `[project]\r\nrequires-python = "${range}"\r\n` });
const poetry = (range: string) => ({
  'poetry.lock': '',
  'pyproject.toml': `[tool.poetry.dependencies]\npython = '${range}'`,
});

it.each([
  ...['>=3.13', '>= 3.9, < 3.11', '~=3.10.0', '==3.12.*', '!=3.11.*', '<=3.11', '>=3.11.3'].map((range) => ({
    range,
    files: uv(range),
  })),
  ...['^3.12', '~3.10 || ~3.12'].map((range) => ({ range, files: poetry(range) })),
  { range: '>=3.15', files: { 'pyproject.toml': '[project]\nrequires-python = ">=3.15"\ndependencies = ["flask"]' } },
  { range: '>=3.14', files: { ...uv('>=3.11'), 'uv.lock': 'requires-python = ">=3.14"' } },
])('a project for Python $range is refused before the upload, with both versions', async ({ range, files }) => {
  await expect(notesOf(files)).rejects.toMatchObject({
    detail: {
      seen: 'Python 3.11.2 on n1',
      wanted: expect.stringContaining(range),
      next: expect.stringContaining('python = ">=3.11'),
    },
  });
});

it.each(['>=3.9', '>3.11', '~=3.9', '==3.11.*', '!=3.11', '>=3.8 <4', '^3.9', '~3.10 || ~3.11', '*', '>=3.9rc1'])(
  'a project for Python %s builds with 3.11.2',
  async (range) => expect(await notesOf(poetry(range))).toBe(''),
);

it('a pinned version of Python that the hosts lack is a note', async () => {
  const pinned = { ...uv('>=3.9'), '.python-version': '3.13\n' };
  expect(await notesOf(pinned)).toBe('.python-version names Python 3.13, but a build gets Python 3.11.2 on n1.');
  expect(await notesOf(pinned, 'uv sync')).toContain('add `--python /usr/bin/python3`');
  expect(await notesOf({ 'requirements.txt': '', 'runtime.txt': 'python-3.12.1' })).toContain('names Python 3.12');
  expect(await notesOf({ ...pinned, '.python-version': '3.11.9' })).toBe('');
});

it('a script that may find another Python on the host is not refused', async () => {
  expect(await notesOf(uv('>=3.13'), 'uv sync')).toMatch(/>=3.13.*3.11.2/);
  expect(await notesOf(uv('>=3.13'), 'uv sync --python /usr/bin/python3.13')).toBe('');
  expect(await notesOf(uv('>=3.13'), 'make')).toBe('');
});
