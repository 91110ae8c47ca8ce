/** Proposes `install` and `build` from a project's lock files. It relies only on what a build has: Node.js, its package managers and python3. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { chooseManager, type ManagerUse } from './choose-manager.ts';
import { readPackageJson } from './project.ts';
import { pythonSteps } from './propose-python.ts';
import { allInBuild, divideNodeSteps, type Steps } from './propose-steps.ts';
import { proposeInWorkspace } from './propose-workspace.ts';
import { findWorkspace } from './workspace.ts';

export interface ProposedBuild extends Steps {
  packages: string[];
  /** The directories into which it installs programs. */
  bins: string[];
  notes: string[];
}

export interface BuildChoice {
  /**
   * Whether nobody reads the proposal. Scripts deploy directories that they have built, so then the directory must show
   * that it is a source: by a lock file, and by having nothing installed.
   */
  isUnattended: boolean;
  /** Whether a host may build with the package of 0.5.0, which has only npm and no `install`. Default false. */
  hasOlderHosts?: boolean | undefined;
}

const has = (dir: string, path: string): boolean => existsSync(join(dir, path));

/** These projects need a compiler or an interpreter that a proposal cannot provide. */
const otherLanguages = [
  'Gemfile',
  'go.mod',
  'Cargo.toml',
  'pom.xml',
  'build.gradle',
  'build.gradle.kts',
  'composer.json',
];

/** Returns null for a directory that is deployed as it is. */
export function proposeBuild(dir: string, choice: BuildChoice): ProposedBuild | null {
  if (otherLanguages.some((file) => has(dir, file))) return null;
  // Older hosts would refuse the workspace, but may run the package as it is.
  const workspace = choice.hasOlderHosts ? null : proposeInWorkspace(dir, choice.isUnattended);
  if (choice.isUnattended && ((workspace === null && has(dir, 'node_modules')) || hasVirtualenv(dir))) return null;
  const use = chooseManager(dir);
  const [node, python] = [workspace ?? nodeSteps(dir, use, choice), pythonSteps(dir, choice)];
  // A source has no virtual environment, so a build that does not make one would lose it.
  if (python === null && (node === null || hasVirtualenv(dir) || has(dir, 'manage.py'))) return null;
  if (node === null && has(dir, 'node_modules')) return null;
  const both = (part: keyof Steps): string[] => [...(python?.[part] ?? []), ...(node?.[part] ?? [])];
  return {
    install: both('install'),
    installFiles: both('installFiles'),
    build: both('build'),
    packages: [
      ...(node && has(dir, 'binding.gyp') && !has(dir, 'prebuilds') ? ['g++', 'make'] : []),
      ...(python ? ['python3-venv'] : []),
    ],
    bins: [...(node ? ['node_modules/.bin'] : []), ...(python ? ['.venv/bin'] : [])],
    notes: node ? (workspace ?? use).notes : [],
  };
}

const hasVirtualenv = (dir: string): boolean => ['.venv', 'venv'].some((name) => has(dir, `${name}/pyvenv.cfg`));

function nodeSteps(dir: string, use: ManagerUse, { isUnattended, hasOlderHosts }: BuildChoice): Steps | null {
  const project = readPackageJson(dir);
  if (project === null) return null;
  const { manager, major, range, lockFile } = use;
  const needsPackages = Object.keys({ ...project.dependencies, ...project.devDependencies }).length > 0;
  const isSource = !isUnattended && needsPackages && !has(dir, 'node_modules') && findWorkspace(dir) === null;
  if (lockFile === undefined && !isSource) return null;
  const install = manager.install(major, lockFile !== undefined);
  const build = project.scripts?.build ? [`${manager.name} run build`] : [];
  if (!hasOlderHosts) return divideNodeSteps(dir, { name: manager.name, major }, { install, build });
  const fetch = manager.name === 'npm' ? [] : [`npm install -g "${manager.packageOf(major)}@${range}"`];
  return allInBuild([...fetch, ...install, ...build]);
}
