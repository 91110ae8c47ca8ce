/** Proposes the build of one package of an npm or pnpm workspace. Its commands run in the package. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { hasNodeModules, readPackageJson } from '../manifest/project.ts';
import { chooseManager } from '../pack/choose-manager.ts';
import { ignoreFile } from '../pack/ignore-rules.ts';
import { findWorkspacePackage } from '../pack/workspace-package.ts';
import { buildScriptsOf } from './package-scripts.ts';
import { divideNodeSteps, type Steps } from './propose-steps.ts';

/** Scripts deploy a package as it is if it needs no other packages, or if they have bundled those. */
function mayRunAsItIs(dir: string, root: string, isPnpm: boolean): boolean {
  const { dependencies = {}, scripts } = readPackageJson(dir) ?? {};
  // The links in pnpm's node_modules leave the package, which is refused.
  if (hasNodeModules(dir)) return !isPnpm || existsSync(join(dir, ignoreFile));
  return scripts?.build ? hasNodeModules(root) : Object.keys(dependencies).length === 0;
}

/** Returns null for any other project. It installs and builds only what the package depends on. */
export function proposeInWorkspace(dir: string, isUnattended: boolean): (Steps & { notes: string[] }) | null {
  const found = findWorkspacePackage(dir);
  if (found === null) return null;
  const { root, siblings } = found;
  const { manager, major, lockFile, notes } = chooseManager(dir, root);
  const isPnpm = manager.name === 'pnpm' || (lockFile === undefined && existsSync(join(root, 'pnpm-workspace.yaml')));
  if (!isPnpm && manager.name !== 'npm') return null;
  if (isUnattended && (lockFile === undefined || mayRunAsItIs(dir, root, isPnpm))) return null;
  const toBuild = siblings.flatMap((path) => {
    const { name = '', scripts } = readPackageJson(join(root, path)) ?? {};
    return scripts?.build && /^[\w@][\w./-]*$/.test(name) ? name : [];
  });
  const own = buildScriptsOf(dir);
  // This filter selects the package in the working directory, and its dependencies.
  const pnpm = 'pnpm --filter "{.}..."';
  const commands = isPnpm
    ? {
        install: [`${pnpm} install${lockFile ? ' --frozen-lockfile' : ''}`],
        build: [
          ...(own.includes('build') || toBuild.length > 0 ? [`${pnpm} run build`] : []),
          ...own.filter((name) => name !== 'build').map((name) => `pnpm run ${name}`),
        ],
      }
    : {
        install: [`npm ${lockFile ? 'ci' : 'install'} --include-workspace-root`],
        build: [...toBuild.map((name) => `npm run build -w ${name}`), ...own.map((name) => `npm run ${name}`)],
      };
  return { ...divideNodeSteps(dir, { name: isPnpm ? 'pnpm' : 'npm', major }, commands, root), notes };
}
