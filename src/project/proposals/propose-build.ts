/** Proposes `install` and `build` from a project's lock files. It relies only on Node.js, its package managers and Debian's packages. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { hasNodeModules, readPackageJson } from '../manifest/project.ts';
import { chooseManager, type ManagerUse } from '../pack/choose-manager.ts';
import { findWorkspace } from '../pack/workspace.ts';
import { buildScriptsOf } from './package-scripts.ts';
import type { ProposedBuild } from './proposal-parts.ts';
import { goToolchain } from './propose-go.ts';
import { pythonSteps } from './propose-python.ts';
import { rubyToolchain } from './propose-ruby.ts';
import { siteToolchain } from './propose-site.ts';
import { allInBuild, divideNodeSteps, type Steps } from './propose-steps.ts';
import { proposeInWorkspace } from './propose-workspace.ts';

export interface BuildChoice {
  /**
   * Whether nobody reads the proposal. Scripts deploy directories that they have built, so then the directory must show
   * that it is a source: by a lock file, and by having nothing installed.
   */
  isUnattended: boolean;
}

const has = (dir: string, path: string): boolean => existsSync(join(dir, path));

/** Without a toolchain, a build of these projects would be incomplete. */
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
  const toolchain =
    rubyToolchain(dir, choice.isUnattended) ??
    goToolchain(dir, choice.isUnattended) ??
    siteToolchain(dir, choice.isUnattended);
  if (toolchain === null) return otherLanguages.some((file) => has(dir, file)) ? null : nodeAndPython(dir, choice);
  const first = nodeAndPython(dir, { ...choice, isUnattended: false });
  // A source would lose these.
  if (first === null && (hasNodeModules(dir) || hasVirtualenv(dir))) return null;
  // Go embeds the bundler's output, and Rails compiles it, so they come last.
  const both = (part: 'install' | 'build' | 'packages'): string[] => [...(first?.[part] ?? []), ...toolchain[part]];
  return {
    installFiles: [],
    bins: [],
    notes: [],
    ...first,
    install: both('install'),
    build: both('build'),
    packages: both('packages'),
    toolchain,
  };
}

function nodeAndPython(dir: string, choice: BuildChoice): ProposedBuild | null {
  const workspace = proposeInWorkspace(dir, choice.isUnattended);
  if (choice.isUnattended && ((workspace === null && hasNodeModules(dir)) || hasVirtualenv(dir))) return null;
  const use = chooseManager(dir);
  const [node, python] = [withPrebuild(dir, workspace ?? nodeSteps(dir, use, choice)), pythonSteps(dir, choice)];
  // A source has no virtual environment, so a build that does not make one would lose it.
  if (python === null && (node === null || hasVirtualenv(dir) || has(dir, 'manage.py'))) return null;
  if (node === null && hasNodeModules(dir)) return null;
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

/** Heroku runs this script before the installation, with the whole source. Yarn 4 runs no script at that time. */
const withPrebuild = (dir: string, steps: Steps | null): Steps | null =>
  steps && readPackageJson(dir)?.scripts?.['heroku-prebuild']
    ? allInBuild(['npm run heroku-prebuild', ...steps.install, ...steps.build])
    : steps;

const hasVirtualenv = (dir: string): boolean => ['.venv', 'venv'].some((name) => has(dir, `${name}/pyvenv.cfg`));

function nodeSteps(dir: string, use: ManagerUse, { isUnattended }: BuildChoice): Steps | null {
  const project = readPackageJson(dir);
  if (project === null) return null;
  const { manager, major, lockFile } = use;
  const needsPackages = Object.keys({ ...project.dependencies, ...project.devDependencies }).length > 0;
  const hasHerokuScript = Object.keys(project.scripts ?? {}).some((name) => name.startsWith('heroku-'));
  const isSource =
    !isUnattended && (needsPackages || hasHerokuScript) && !hasNodeModules(dir) && findWorkspace(dir) === null;
  if (lockFile === undefined && !isSource) return null;
  const install = manager.install(major, lockFile !== undefined);
  const build = buildScriptsOf(dir).map((name) => `${manager.name} run ${name}`);
  return divideNodeSteps(dir, { name: manager.name, major }, { install, build });
}
