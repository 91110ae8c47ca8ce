/** Proposes the commands of `build` that make a virtual environment with the hosts' Python. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readProjectFile } from './project.ts';

/** The one whose version the hosts report. */
export const hostsPython = '/usr/bin/python3';

const has = (dir: string, path: string): boolean => existsSync(join(dir, path));

function toolOf(dir: string): 'uv' | 'poetry' | 'pip' | null {
  if (has(dir, 'uv.lock')) return 'uv';
  if (has(dir, 'poetry.lock')) return 'poetry';
  if (has(dir, 'requirements.txt')) return 'pip';
  if (has(dir, '.venv') || has(dir, 'venv')) return null;
  // `uv init` and `poetry new` write no lock file.
  const text = readProjectFile(dir, 'pyproject.toml');
  if (/^\[tool\.poetry\b/m.test(text)) return 'poetry';
  return /^\[project]/m.test(text) && /^\[project\.scripts]|^dependencies\s*=\s*\[\s*[^\]\s]/m.test(text) ? 'uv' : null;
}

/** An environment that uv creates again has no pip. */
export const pipIn = (dir: string): string =>
  toolOf(dir) === 'uv' ? '.venv/bin/python -m ensurepip\n.venv/bin/python -m pip' : '.venv/bin/pip';

export function pythonLines(dir: string, { isUnattended }: { isUnattended: boolean }): string[] {
  const tool = toolOf(dir);
  const isLocked = has(dir, `${tool}.lock`);
  // A directory that a script has built has a list of dependencies too.
  if (tool === null || (isUnattended && !isLocked)) return [];
  const create = 'python3 -m venv .venv';
  const withTool = (args: string): string[] => [
    create,
    'python3 -m venv .tools',
    `.tools/bin/pip install ${tool}`,
    `.tools/bin/${tool} ${args}`,
    'rm -r .tools',
  ];
  // uv would look for the developer's version, which .python-version names.
  if (tool === 'uv') return withTool(`sync${isLocked ? ' --frozen' : ''} --no-dev --python ${hostsPython}`);
  if (tool === 'poetry') return withTool(`install --only main${needsOwnPackage(dir) ? '' : ' --no-root'}`);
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
