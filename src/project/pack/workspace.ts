/** Explains why one package of an npm, Yarn or pnpm workspace is incomplete without the rest. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { namesText, visible } from '../manifest/field-types.ts';
import { isLeftover, pathBelow, readPackageJson } from '../manifest/project.ts';
import { type Draft, follow } from './draft.ts';

/** Returns the workspace that `project` is a package of, and how to deploy that package. */
export function findWorkspace(project: string): { root: string; remedy: string } | null {
  const { name = 'NAME' } = readPackageJson(project) ?? {};
  for (let root = dirname(project); root !== dirname(root); root = dirname(root)) {
    // A build directory such as .next/standalone is not a package.
    if (/(^|\/)\./.test(pathBelow(root, project) ?? '')) return null;
    const deployRoot = `deploy the workspace's root, ${visible(root, 200)}`;
    const addInstall = (install: string): string => `add \`install: ${install}\` to the manifest`;
    if (existsSync(join(root, 'pnpm-workspace.yaml')))
      return {
        root,
        remedy: `${addInstall('pnpm install')}, deploy the result of \`pnpm --filter ${visible(name)} deploy --prod DIR\`, or ${deployRoot}`,
      };
    if (readPackageJson(root)?.workspaces !== undefined)
      return { root, remedy: `${addInstall('npm ci')}, or ${deployRoot}` };
  }
  return null;
}

/** Any other kind of entry is a link to the packages. */
function hasInstallation(draft: Draft): boolean {
  if (draft.entries.get('node_modules')?.kind !== 'directory') return follow(draft, 'node_modules') !== null;
  return [...draft.entries.keys()].some((path) => {
    const [top, name] = path.split('/', 2);
    return top === 'node_modules' && name !== undefined && !isLeftover(name);
  });
}

/** `project` is null for an archive, which has no surroundings. */
export function notesOnDependencies(project: string | null, draft: Draft, dependencies: string[]): string[] {
  const missing = dependencies.filter((name) => follow(draft, `node_modules/${name}`) === null);
  if (missing.length === 0) return [];
  const workspace = project === null ? null : findWorkspace(project);
  if (workspace !== null) {
    const names = namesText(missing.map((name) => visible(name)));
    return [
      `This is one package of a workspace, and its node_modules lacks ${names}. To include them, ${workspace.remedy}.`,
    ];
  }
  return hasInstallation(draft)
    ? []
    : [
        'package.json has dependencies, but the release has no node_modules, or an empty one. Add `install: npm ci` to the manifest, or run `npm ci` first.',
      ];
}
