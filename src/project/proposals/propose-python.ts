/** Proposes the commands that make a virtual environment with the hosts' Python. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readProjectFile } from '../manifest/project.ts';
import { allEntries, valueAt } from '../manifest/toml.ts';
import { findPipNeeds } from './install-needs.ts';
import { allInBuild, type Steps } from './propose-steps.ts';
import { readPyproject } from './pyproject.ts';

/** The one whose version the hosts report. */
export const hostsPython = '/usr/bin/python3';

const has = (dir: string, path: string): boolean => existsSync(join(dir, path));

function toolOf(dir: string): 'uv' | 'poetry' | 'pip' | null {
  if (has(dir, 'uv.lock')) return 'uv';
  if (has(dir, 'poetry.lock')) return 'poetry';
  if (has(dir, 'requirements.txt')) return 'pip';
  if (has(dir, '.venv') || has(dir, 'venv')) return null;
  // `uv init` and `poetry new` write no lock file.
  const { table, scripts, dependencies } = readPyproject(dir);
  if (valueAt(table, 'tool.poetry') !== undefined) return 'poetry';
  return scripts.length > 0 || dependencies.length > 0 ? 'uv' : null;
}

/** An environment that uv creates again has no pip. */
export const pipIn = (dir: string): string =>
  toolOf(dir) === 'uv' ? '.venv/bin/python -m ensurepip\n.venv/bin/python -m pip' : '.venv/bin/pip';

export function pythonSteps(dir: string, { isUnattended }: { isUnattended: boolean }): Steps | null {
  const tool = toolOf(dir);
  const isLocked = has(dir, `${tool}.lock`);
  // A directory that a script has built has a list of dependencies too.
  if (tool === null || (isUnattended && !isLocked)) return null;
  const create = 'python3 -m venv .venv';
  if (tool === 'pip') {
    const install = [create, '.venv/bin/pip install -r requirements.txt'];
    const { files, obstacles } = findPipNeeds(dir);
    return obstacles.length > 0 ? allInBuild(install) : { install, installFiles: files, build: [] };
  }
  const { table, hasLocalPackage } = readPyproject(dir);
  const hasBackend = 'build-system' in table;
  // uv would look for the developer's version, which .python-version names.
  const [all, withoutProject] =
    tool === 'uv'
      ? [`sync${isLocked ? ' --frozen' : ''} --no-dev --python ${hostsPython}`, '--no-install-project']
      : ['install --only main', '--no-root'];
  const setting = valueAt(table, tool === 'uv' ? 'tool.uv.package' : 'tool.poetry.package-mode');
  const isPackage = setting !== false && (tool === 'uv' ? hasBackend || setting === true : needsOwnPackage(dir));
  const tools = (at: string, args: string): string[] => [
    create,
    `python3 -m venv ${at}`,
    `${at}/bin/pip install ${tool}`,
    `${at}/bin/${tool} ${args}`,
  ];
  const once = (args: string): string[] => [...tools('.tools', args), 'rm -r .tools'];
  const dependencies = `${all} ${withoutProject}`;
  // Only uv with a lock file does without the project's metadata, which may come from any file.
  const namesFiles = ['dynamic', 'license.file', 'license-files'].some((key) => valueAt(table, `project.${key}`));
  const readsMetadata = !(tool === 'uv' && isLocked) && namesFiles;
  if (readsMetadata || hasLocalPackage) return allInBuild(once(isPackage || tool === 'uv' ? all : dependencies));
  if (!isPackage) return { install: once(dependencies), installFiles: [], build: [] };
  // `build` needs the tool too, and the release does not. `--inexact` keeps a server that the proposal adds.
  const [home, project] = tool === 'uv' ? ['~/.uv', `${all} --inexact`] : ['~/.pypoetry', 'install --only-root'];
  return { install: tools(home, dependencies), installFiles: [], build: [`${home}/bin/${tool} ${project}`] };
}

/** The project's scripts, and its package in src/, are found only if the project itself is installed too. */
function needsOwnPackage(dir: string): boolean {
  const { table, name, scripts } = readPyproject(dir);
  const isElsewhere = allEntries(valueAt(table, 'tool.poetry.packages')).some(([key]) => key === 'from');
  const isInSrc = name !== undefined && has(dir, `src/${name.replace(/[.-]/g, '_').toLowerCase()}`);
  return scripts.length > 0 || isElsewhere || isInSrc;
}

/** Whether the project's dependencies include this package of Python. */
export const requiresPython = (dir: string, name: string): boolean =>
  [readProjectFile(dir, 'requirements.txt'), ...readPyproject(dir).dependencies].some((text) =>
    new RegExp(`^[^#\\n]*\\b${name}\\b`, 'im').test(text),
  );
