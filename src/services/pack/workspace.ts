/** Explains why one package of an npm, Yarn or pnpm workspace is incomplete without the rest. */
import { existsSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { namesText, visible } from './field-types.ts';
import { readPackageJson } from './project.ts';

/** Returns the workspace that `project` is a package of, and how to deploy that package. */
export function findWorkspace(project: string): { root: string; remedy: string } | null {
  const { name = 'NAME' } = readPackageJson(project) ?? {};
  for (let root = dirname(project); root !== dirname(root); root = dirname(root)) {
    // A build directory such as .next/standalone is not a package.
    if (/(^|\/)\./.test(relative(root, project))) return null;
    const whole = `deploy the workspace's root, ${visible(root, 200)}`;
    if (existsSync(join(root, 'pnpm-workspace.yaml')))
      return { root, remedy: `deploy the result of \`pnpm --filter ${visible(name)} deploy --prod DIR\`, or ${whole}` };
    if (readPackageJson(root)?.workspaces !== undefined) return { root, remedy: whole };
  }
  return null;
}

/** `project` is null for an archive, which has no surroundings. */
export function notesOnDependencies(project: string | null, release: string): string[] {
  const dependencies = Object.keys(readPackageJson(release)?.dependencies ?? {});
  const missing = dependencies.filter((name) => !existsSync(join(release, 'node_modules', name)));
  if (missing.length === 0) return [];
  const workspace = project === null ? null : findWorkspace(project);
  if (workspace !== null) {
    const names = namesText(missing.map((name) => visible(name)));
    return [
      `This is one package of a workspace, and its node_modules lacks ${names}. To include them, ${workspace.remedy}.`,
    ];
  }
  return existsSync(join(release, 'node_modules'))
    ? []
    : [
        'package.json has dependencies, but the release has no node_modules. Hosts install nothing: run `npm ci` first.',
      ];
}
