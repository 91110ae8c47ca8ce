/** Puts a link or a mount point into a release for each `data` directory. Their content exists only on the hosts. */
import { chmodSync, lstatSync, mkdirSync, readdirSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { dataLinkTarget } from '../../release/tree-hash.js';
import { visible } from './field-types.ts';

/** These files only keep an empty directory in git. */
const placeholders = ['.gitkeep', '.keep', '.gitignore'];

/** "a/b/c" gives "a" and "a/b". */
const parentsOf = (path: string): string[] => (path.includes('/') ? [...parentsOf(dirname(path)), dirname(path)] : []);

/** Returns a note for each directory whose content is left out. Throws ClusterError 'release-invalid'. */
export function checkDataDirectories(project: string, data: string[]): string[] {
  return data.flatMap((path) => {
    const invalid = (seen: string, next: string): ClusterError =>
      new ClusterError('release-invalid', `data: ${path} cannot be a data directory`, {
        seen,
        wanted: 'a directory, or nothing',
        next,
      });
    const blocking = parentsOf(path).find(
      (parent) => lstatSync(join(project, parent), { throwIfNoEntry: false })?.isDirectory() === false,
    );
    if (blocking !== undefined)
      throw invalid(`${blocking} is a file or a link`, 'list a path that leads through directories only');
    const stats = lstatSync(join(project, path), { throwIfNoEntry: false });
    if (stats === undefined) return [];
    if (stats.isSymbolicLink()) return `The link ${path} is not uploaded: on the hosts it is a data directory.`;
    if (!stats.isDirectory())
      throw invalid(`${path} is a file`, 'move the file into a directory, and list that directory');
    const content = describeContent(join(project, path));
    return content === ''
      ? []
      : `${path} is a data directory, so its content (${content}) is not uploaded. Each host keeps its own.`;
  });
}

function describeContent(dir: string): string {
  try {
    const names = readdirSync(dir).filter((name) => !placeholders.includes(name));
    const shown = names.slice(0, 3).map((name) => visible(name, 40));
    return names.length > shown.length
      ? `${shown.join(', ')} and ${names.length - shown.length} more`
      : shown.join(', ');
  } catch {
    // A container often leaves such a directory to another user.
    return 'unreadable';
  }
}

/** An adopted unit mounts its directories, so it gets empty ones. Call `checkDataDirectories` first. */
export function addDataDirectories(release: string, { data = [], unit }: Pick<ServiceSpec, 'data' | 'unit'>): void {
  const create = (path: string): void => {
    mkdirSync(join(release, path), { recursive: true });
    chmodSync(join(release, path), 0o755);
  };
  for (const path of data) {
    parentsOf(path).forEach(create);
    if (unit === undefined) symlinkSync(dataLinkTarget(path), join(release, path));
    else create(path);
  }
}
