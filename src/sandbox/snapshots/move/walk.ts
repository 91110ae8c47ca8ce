/** Walks a state directory or its copy. A path has one character for each byte, as in the list of a release. */
import { type Dirent, lstatSync, readdirSync } from 'node:fs';
import { errno } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import { pathIn } from '../../../release/list.ts';
import { quotedDirectoryOf } from '../../../services/written-names.ts';

export interface Entry {
  path: string;
  type: Pick<Dirent, 'isFile' | 'isDirectory'>;
}

/** Whether `walk` yields the one path before the other. A directory's files come before its next sibling. */
export const isBefore = (one: string, other: string): boolean =>
  one.replaceAll('/', '\0') < other.replaceAll('/', '\0');

/** A running service deletes and replaces its files. Throws the other errno errors. */
export function unlessGone<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch (thrown) {
    if (['ENOENT', 'ENOTDIR'].includes(errno(thrown))) return undefined;
    throw thrown;
  }
}

/** Follows no link, and holds only the names of the open directories. Throws errno errors. */
export function* walk(top: string, dir = ''): Generator<Entry> {
  const entries = unlessGone(() => readdirSync(pathIn(top, dir), { encoding: 'latin1', withFileTypes: true })) ?? [];
  for (const type of entries.sort((one, other) => (one.name < other.name ? -1 : 1))) {
    const path = dir === '' ? type.name : `${dir}/${type.name}`;
    yield { path, type };
    if (type.isDirectory()) yield* walk(top, path);
  }
}

/** Gives a lack of rights its remedy, and returns any other error as it is. */
export function explainUnreadable(thrown: unknown, state: string): unknown {
  if (errno(thrown) !== 'EACCES') return thrown;
  const { path = state } = thrown as NodeJS.ErrnoException;
  return new ClusterError(
    'refused',
    `the service's own user cannot read a file or directory in ${quotedDirectoryOf(String(path))}`,
    {
      next: `run on that host: \`sudo chown -R --reference=${state} ${state}/ && sudo chmod -R u+rX ${state}/\``,
    },
  );
}

/** An operator's drop-in may hide the data or cover it. The copy would then lack it. Throws ClusterError 'refused'. */
export function requireState(state: string, inode: string): void {
  if (String(lstatSync(state, { bigint: true, throwIfNoEntry: false })?.ino) === inode) return;
  throw new ClusterError('refused', `the service's sandbox has another directory than the host at ${state}`, {
    next: 'move the files into the state directory, and remove the drop-in that replaces it',
  });
}
