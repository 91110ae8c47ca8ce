/** Proposes the commands of `build` that make a virtual environment with the hosts' Python. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readProjectFile } from './project.ts';

const has = (dir: string, path: string): boolean => existsSync(join(dir, path));

export function pythonLines(dir: string, { isUnattended }: { isUnattended: boolean }): string[] {
  const create = 'python3 -m venv .venv';
  const withTool = (tool: string, args: string): string[] => [
    create,
    'python3 -m venv .tools',
    `.tools/bin/pip install ${tool}`,
    `.tools/bin/${tool} ${args}`,
    'rm -r .tools',
  ];
  if (has(dir, 'uv.lock')) return withTool('uv', 'sync --frozen --no-dev');
  // The project's own scripts exist only if it is installed too.
  const hasScripts = /^\[(project|tool\.poetry)\.scripts]/m.test(readProjectFile(dir, 'pyproject.toml'));
  if (has(dir, 'poetry.lock')) return withTool('poetry', `install --only main${hasScripts ? '' : ' --no-root'}`);
  // It is no lock file, and a directory that a script has built has one too.
  if (isUnattended || !has(dir, 'requirements.txt')) return [];
  return [create, '.venv/bin/pip install -r requirements.txt'];
}

/** Whether the project's dependencies include this package of Python. */
export const requiresPython = (dir: string, name: string): boolean =>
  ['requirements.txt', 'pyproject.toml'].some((file) =>
    new RegExp(`^[^#\\n]*\\b${name}\\b`, 'im').test(readProjectFile(dir, file)),
  );
