/** Proposes `build` from a project's lock files. It relies only on what a build has: Node.js, its package managers and python3. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { chooseManager, type ManagerUse } from './choose-manager.ts';
import { readPackageJson } from './project.ts';
import { pythonLines } from './propose-python.ts';
import { proposeInWorkspace } from './propose-workspace.ts';
import { findWorkspace } from './workspace.ts';

export interface ProposedBuild {
  /** The commands of the script. */
  lines: string[];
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
  /** Whether a host may build with the package of 0.5.0, which provides only npm. Default false. */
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
  const [node, python] = [workspace?.lines ?? nodeLines(dir, use, choice), pythonLines(dir, choice)];
  // A source has no virtual environment, so a build that does not make one would lose it.
  if (python.length === 0 && (node.length === 0 || hasVirtualenv(dir) || has(dir, 'manage.py'))) return null;
  if (node.length === 0 && has(dir, 'node_modules')) return null;
  return {
    lines: [...python, ...node],
    packages: [
      ...(node.length > 0 && has(dir, 'binding.gyp') && !has(dir, 'prebuilds') ? ['g++', 'make'] : []),
      ...(python.length > 0 ? ['python3-venv'] : []),
    ],
    bins: [...(node.length > 0 ? ['node_modules/.bin'] : []), ...(python.length > 0 ? ['.venv/bin'] : [])],
    notes: node.length > 0 ? (workspace ?? use).notes : [],
  };
}

const hasVirtualenv = (dir: string): boolean => ['.venv', 'venv'].some((name) => has(dir, `${name}/pyvenv.cfg`));

function nodeLines(dir: string, use: ManagerUse, { isUnattended, hasOlderHosts }: BuildChoice): string[] {
  const project = readPackageJson(dir);
  if (project === null) return [];
  const { manager, major, range, lockFile } = use;
  const needsPackages = Object.keys({ ...project.dependencies, ...project.devDependencies }).length > 0;
  const isSource = !isUnattended && needsPackages && !has(dir, 'node_modules') && findWorkspace(dir) === null;
  if (lockFile === undefined && !isSource) return [];
  return [
    ...(hasOlderHosts && manager.name !== 'npm' ? [`npm install -g "${manager.packageOf(major)}@${range}"`] : []),
    ...manager.install(major, lockFile !== undefined),
    ...(project.scripts?.build ? [`${manager.name} run build`] : []),
  ];
}
