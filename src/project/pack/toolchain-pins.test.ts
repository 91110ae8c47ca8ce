import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { proposeManifest } from '../proposals/propose.ts';
import { checkPythonVersion } from '../proposals/python-version.ts';
import { checkToolchains } from '../proposals/toolchain-version.ts';

const root = tempDir('pins');
afterAll(() => removeDir(root));

const hosts = [{ nodeId: 'n1', arch: 'x64', go: '1.24.4', ruby: '3.3.8', python: '3.13.5' }];

it.each([
  ['go.mod', 'go 1.22.0\ntoolchain go1.25.1', 'Go 1.25.1 (go.mod), but a build gets Go 1.24.4 on n1'],
  ['.tool-versions', 'nodejs 22.1.0\nruby 3.4.1', 'Ruby 3.4.1 (.tool-versions)'],
  ['mise.toml', '[tools]\npython = "3.10"', 'mise.toml names Python 3.10'],
  ['pyproject.toml', '[project]\nrequires-python = ">=3.14"', 'needs Python >=3.14'],
  ['Pipfile', '[requires]\npython_version = "3.9"', 'Pipfile names Python 3.9'],
  ['mise.toml', '[tools]\npython = "3"\nruby = "3.3"', ''],
])("the pin in %s is compared with the hosts' toolchain: %j", (file, text, note) => {
  const dir = writeProject(root, { [file]: text });
  const script = 'go build\nbundle install\npython3 -m venv .venv';
  const notes = [...checkToolchains(dir, script, { env: {} }, hosts), ...checkPythonVersion(dir, script, hosts)];
  expect(notes).toEqual(note === '' ? [] : [expect.stringContaining(note)]);
});

it('a proposal names a pinned toolchain that hosts do not install', () => {
  const files = { Procfile: 'web: shop $PORT', 'rust-toolchain.toml': '[toolchain]\nchannel = "1.85.0"' };
  expect(proposeManifest(writeProject(root, files))?.notes.join()).toContain('pins rust 1.85.0 (rust-toolchain.toml)');
});
