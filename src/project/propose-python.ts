/** Proposes the commands of `build` that make a virtual environment with the hosts' Python. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readProjectFile } from './project.ts';

/** The one whose version the hosts report. */
export const hostsPython = '/usr/bin/python3';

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
  // uv would look for the developer's version, which .python-version names.
  if (has(dir, 'uv.lock')) return withTool('uv', `sync --frozen --no-dev --python ${hostsPython}`);
  if (has(dir, 'poetry.lock'))
    return withTool('poetry', `install --only main${needsOwnPackage(dir) ? '' : ' --no-root'}`);
  // It is no lock file, and a directory that a script has built has one too.
  if (isUnattended || !has(dir, 'requirements.txt')) return [];
  return [create, '.venv/bin/pip install -r requirements.txt'];
}

/** The project's scripts, and its package in src/, are found only if the project itself is installed too. */
function needsOwnPackage(dir: string): boolean {
  const text = readProjectFile(dir, 'pyproject.toml');
  const name = /^name\s*=\s*["']([\w.-]+)/m.exec(text)?.[1]?.replace(/[.-]/g, '_').toLowerCase();
  return (
    /^\[(project|tool\.poetry)\.scripts]|\bfrom\s*=\s*["']/m.test(text) ||
    (name !== undefined && has(dir, `src/${name}`))
  );
}

/** Whether the project's dependencies include this package of Python. */
export const requiresPython = (dir: string, name: string): boolean =>
  ['requirements.txt', 'pyproject.toml'].some((file) =>
    new RegExp(`^[^#\\n]*\\b${name}\\b`, 'im').test(readProjectFile(dir, file)),
  );
