/** Gives the links of a project targets that hold on a host. */
import { existsSync, readlinkSync } from 'node:fs';
import nativePath, { join, posix } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { hostDirectories } from '../../release/tree-hash.js';
import { visible } from '../manifest/field-types.ts';
import { homeExplained, isInHome } from '../manifest/manifest-values.ts';
import { pathBelow, readPackageJson } from '../manifest/project.ts';
import { type Draft, type DraftEntry, follow } from './draft.ts';
import { cannotUpload } from './select-files.ts';
import { findWorkspace } from './workspace.ts';

const isBelow = (dir: string, path: string): boolean => `${path}/`.startsWith(`${dir}/`);

/**
 * Returns the way from the directory of the entry `from` to an absolute path of this machine, or null if that path is
 * outside the project.
 * @param roots the real path of the project, and the path by which the user named it
 */
export function wayInProject(roots: string[], from: string, to: string, native = nativePath): string | null {
  const inside = roots.map((root) => pathBelow(root, to, native)).find((path) => path !== null);
  return inside === undefined ? null : posix.relative(`/${posix.dirname(from)}`, `/${inside}`);
}

/** Returns the target that the link at `path` has on a host, or null if it leads to another place of this machine. */
export function portableTarget(
  roots: [string, ...string[]],
  path: string,
  written: string,
  native: typeof posix = nativePath,
): string | null {
  const slashed = written.replaceAll(native.sep, '/');
  // The target of a junction is always absolute.
  if (!native.isAbsolute(written) && !isBelow('..', posix.join(posix.dirname(path), slashed))) return slashed;
  const way = wayInProject(roots, path, native.resolve(roots[0], posix.dirname(path), written), native);
  if (way !== null) return way || '.';
  if (!slashed.startsWith('/')) return null;
  const onHost = posix.resolve(slashed).replace(/^\/(s?bin|lib|lib64)\//, '/usr/$1/');
  return hostDirectories.some((dir) => isBelow(dir, onHost)) ? onHost : null;
}

function leavesProject(root: string, path: string, written: string): ClusterError {
  const workspace = path.includes('node_modules/') ? findWorkspace(root) : null;
  const target = nativePath.resolve(root, posix.dirname(path), written);
  if (workspace !== null && pathBelow(workspace.root, target) !== null) {
    return new ClusterError(
      'release-invalid',
      'this directory is one package of a workspace, and incomplete by itself',
      {
        seen: `${visible(path, 200)} is a link to ${visible(written, 200)}`,
        wanted: 'a directory with all dependencies',
        next: workspace.remedy,
      },
    );
  }
  const wanted = `a target in the deployed directory, ${hostDirectories.join(' or ')}${isInHome(written) ? `: ${homeExplained}` : ''}`;
  return cannotUpload(path, `a link to ${visible(written, 200)}`, wanted, 'replace the link with a copy of its target');
}

/**
 * Sets the target of each link. The list checks chains of links afterwards. Returns notes for the user. Throws
 * ClusterError 'release-invalid' or errno errors.
 * @param data the `data` directories, which links may lead to
 */
export function prepareLinks(draft: Draft, project: string, data: string[]): string[] {
  const { root, entries } = draft;
  const links: DraftEntry[] = [];
  for (const link of entries.values()) {
    if (link.kind !== 'link') continue;
    const { path, target: written = readlinkSync(join(root, path)) } = link;
    const target = portableTarget([root, project], path, written);
    if (target !== null) links.push(Object.assign(link, { target }));
    // `pnpm deploy` before version 10, and with --legacy, leaves an unused link to the package's source.
    else if (path === `node_modules/.pnpm/node_modules/${readPackageJson(root)?.name}`) entries.delete(path);
    else throw leavesProject(root, path, written);
  }
  const leadsToData = ({ path, target = '' }: DraftEntry): boolean =>
    data.some((dir) => isBelow(dir, posix.join(posix.dirname(path), target)));
  return links
    .filter((link) => follow(draft, link.path) === null && !leadsToData(link) && existsSync(join(root, link.path)))
    .slice(0, 5)
    .map(({ path }) => `The target of the link ${visible(path)} is not uploaded.`);
}
