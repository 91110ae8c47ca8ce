/** Divides the commands of a proposal between `install` and `build`. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readPackageJson } from '../manifest/project.ts';
import { findNodeNeeds } from './install-needs.ts';

export interface Steps {
  install: string[];
  installFiles: string[];
  build: string[];
}

export const allInBuild = (build: string[]): Steps => ({ install: [], installFiles: [], build });

/**
 * Moves what needs the source from `install` to `build`.
 * @param root the top of the workspace that `dir` is a package of
 */
export function divideNodeSteps(
  dir: string,
  manager: { name: string; major: number },
  { install, build }: Omit<Steps, 'installFiles'>,
  root = dir,
): Steps {
  const { files, laterScripts, obstacles } = findNodeNeeds(dir, root);
  if (obstacles.length > 0) return allInBuild([...install, ...build]);
  const runsPrepare = manager.name !== 'yarn' || manager.major < 2;
  const later = laterScripts.filter((name) => runsPrepare || name !== 'prepare');
  // `--ignore-scripts` would skip the scripts of dependencies too, and `rebuild` would run the project's again.
  const hide = `sed -i.orig '${later.map((name) => `s/"${name}"/"later:${name}"/`).join('; ')}' package.json`;
  const rest = [...generateClient(dir, manager.name), ...later.map((name) => `${manager.name} run ${name}`), ...build];
  return {
    install: later.length > 0 ? [hide, ...install, 'mv package.json.orig package.json'] : install,
    installFiles: files,
    build: rest.length > 0 ? [...install.filter((line) => line.startsWith('export ')), ...rest] : [],
  };
}

/** Prisma's install script lacks the project's configuration in `install`, and Prisma 7 has none. */
function generateClient(dir: string, manager: string): string[] {
  const { dependencies, devDependencies, scripts = {} } = readPackageJson(dir) ?? {};
  const usesPrisma =
    ['prisma', '@prisma/client'].every((name) => name in { ...dependencies, ...devDependencies }) &&
    ['prisma/schema.prisma', 'prisma.config.ts'].some((path) => existsSync(join(dir, path)));
  const isDone = ['postinstall', 'prepare', 'prebuild', 'build'].some((name) =>
    scripts[name]?.includes('prisma generate'),
  );
  return usesPrisma && !isDone ? [`${manager === 'npm' ? 'npx' : manager} prisma generate`] : [];
}
