/** Proposes `build` from a project's lock files. It relies only on what a build has: Node.js with npm, and python3. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { decodeText } from '../base/user-text.ts';
import { readPackageJson, readStart } from './project.ts';
import { pythonLines } from './propose-python.ts';
import { findWorkspace } from './workspace.ts';

export interface ProposedBuild {
  /** The commands of the script. */
  lines: string[];
  packages: string[];
  /** The directories into which it installs programs. */
  bins: string[];
}

export interface BuildChoice {
  /**
   * Whether nobody reads the proposal. Scripts deploy directories that they have built, so then the directory must show
   * that it is a source: by a lock file, and by having nothing installed.
   */
  isUnattended: boolean;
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
  if (choice.isUnattended && (has(dir, 'node_modules') || hasVirtualenv(dir))) return null;
  const [node, python] = [nodeLines(dir, choice), pythonLines(dir, choice)];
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
  };
}

const hasVirtualenv = (dir: string): boolean => ['.venv', 'venv'].some((name) => has(dir, `${name}/pyvenv.cfg`));

function nodeLines(dir: string, { isUnattended }: BuildChoice): string[] {
  const project = readPackageJson(dir);
  if (project === null) return [];
  const lines = (tool: string, install: string): string[] => [
    `${tool} ${install}`,
    ...(project.scripts?.build ? [`${tool} run build`] : []),
  ];
  const [, named, version] = /^(npm|pnpm|yarn)@(\d+\.\d+\.\d+)/.exec(project.packageManager ?? '') ?? [];
  const lockFiles = {
    pnpm: ['pnpm-lock.yaml'],
    yarn: ['yarn.lock'],
    npm: ['package-lock.json', 'npm-shrinkwrap.json'],
  };
  const locked = Object.entries(lockFiles).flatMap(([name, files]) =>
    files.some((file) => has(dir, file)) ? name : [],
  );
  const manager = locked.find((name) => name === named) ?? locked[0];
  const pinned = manager === named ? version : undefined;
  if (manager === 'npm') return lines('npm', 'ci');
  if (manager === 'pnpm') {
    const format = /^lockfileVersion: ['"]?(\d+)/m.exec(startOf(dir, 'pnpm-lock.yaml'))?.[1];
    const major = format === '5' ? 7 : format === '6' ? 8 : 10;
    return lines(`npx --yes pnpm@${pinned ?? major}`, 'install --frozen-lockfile');
  }
  if (manager === 'yarn') {
    if (!startOf(dir, 'yarn.lock').includes('__metadata:'))
      return lines(`npx --yes yarn@${pinned ?? 1}`, 'install --frozen-lockfile');
    // A release starts without Yarn, so it needs node_modules.
    const yarn = `npx --yes --package @yarnpkg/cli-dist@${pinned ?? 4} yarn`;
    return ['export YARN_NODE_LINKER=node-modules', ...lines(yarn, 'install --immutable')];
  }
  const needsPackages = Object.keys({ ...project.dependencies, ...project.devDependencies }).length > 0;
  const isSource = !isUnattended && needsPackages && !has(dir, 'node_modules') && findWorkspace(dir) === null;
  return isSource ? lines('npm', 'install') : [];
}

/** A lock file may be too large for `readProjectFile`. */
const startOf = (dir: string, name: string): string => decodeText(readStart(join(dir, name), 1024));
