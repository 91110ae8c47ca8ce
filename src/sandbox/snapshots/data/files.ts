/** Measures and copies the plain files of a state directory while the application changes them. */
import * as fs from 'node:fs';
import { errno } from '../../../base/files.ts';
import { listPath, pathIn } from '../../../release/list.ts';
import type { Selection } from '../../../services/snapshots/sqlite-files.ts';

const asListed = ({ leftOut, follow }: Selection): Selection => ({
  leftOut: new Set([...leftOut].map(listPath)),
  follow: follow.map(listPath),
});

/** The application deletes and replaces files meanwhile, and needs none that it cannot read. */
function unlessGone<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch (thrown) {
    if (['ENOENT', 'ENOTDIR', 'EISDIR', 'EINVAL', 'EACCES'].includes(errno(thrown))) return undefined;
    throw thrown;
  }
}

/** The paths have one character for each byte, as in the list of a release. */
function* walk(top: string, selection: Selection, dir = ''): Generator<{ path: string; stats: fs.Stats }> {
  for (const name of unlessGone(() => fs.readdirSync(pathIn(top, dir), 'latin1')) ?? []) {
    const path = dir === '' ? name : `${dir}/${name}`;
    const read = selection.follow.includes(path) ? fs.statSync : fs.lstatSync;
    const stats = selection.leftOut.has(path) ? undefined : unlessGone(() => read(pathIn(top, path)));
    if (stats !== undefined) yield { path, stats };
    if (stats?.isDirectory()) yield* walk(top, selection, path);
  }
}

/** Throws errno errors. */
export function measureFiles(state: string, selection: Selection): number {
  let bytes = 0;
  for (const { stats } of walk(state, asListed(selection))) bytes += stats.isFile() ? stats.size : 0;
  return bytes;
}

/** Fills the new directory `into`. Sockets and pipes belong to live processes, and stay behind. Throws errno errors. */
export function copyFiles(state: string, selection: Selection, into: string): void {
  fs.mkdirSync(into, 0o700);
  for (const { path, stats } of walk(state, asListed(selection))) {
    const [from, to] = [pathIn(state, path), pathIn(into, path)];
    unlessGone(() => {
      if (stats.isDirectory()) fs.mkdirSync(to, (stats.mode & 0o777) | 0o700);
      if (stats.isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(from, 'buffer'), to);
      if (!stats.isFile()) return;
      fs.copyFileSync(from, to, fs.constants.COPYFILE_FICLONE);
      fs.utimesSync(to, stats.atime, stats.mtime);
    });
  }
}
