/** Lists the files of a project that belong in its release. It reads no content, so a project that is too large fails fast. */
import { isUtf8 } from 'node:buffer';
import { existsSync, lstatSync, readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ClusterError } from '../../errors.ts';
import { metadataDir, serviceDepthMax } from '../../release/service-tree.ts';
import { createSizeLimit } from '../../release/size-limit.ts';
import { printable } from '../../release/tree-hash.js';
import { visible } from './field-types.ts';
import { type IsIgnored, ignoreFile } from './ignore-rules.ts';

/** They hold history, secrets or keys. No pattern includes them again, at any depth. */
const neverUploaded = ['.git', '.env', '.claudecluster-dev', metadataDir];
/** Signals and timers get a turn after this many entries. */
export const entriesPerTurn = 200;

export interface ProjectEntry {
  /** Relative to the project. */
  path: string;
  kind: 'directory' | 'link' | 'file' | 'executable';
  /** 0 unless it is a file. */
  sizeBytes: number;
}

export function cannotUpload(path: string, seen: string, wanted: string, remedy: string): ClusterError {
  return new ClusterError('release-invalid', `cannot upload ${visible(path, 200)}`, {
    seen,
    wanted,
    next: `${remedy}, or list it in ${ignoreFile}`,
  });
}

/**
 * Returns each directory before its content, and notes for the user. Throws ClusterError 'release-invalid' or errno errors.
 * @param leftOut relative paths, such as the `data` directories
 */
export async function selectFiles(
  project: string,
  { isIgnored, leftOut, bytesMax }: { isIgnored: IsIgnored; leftOut: string[]; bytesMax: number },
): Promise<{ entries: ProjectEntry[]; notes: string[] }> {
  const entries: ProjectEntry[] = [];
  const notes: string[] = [];
  const limit = createSizeLimit(bytesMax, 'the project', `list the largest files in ${ignoreFile}`);
  let visited = 0;

  const selectEntry = async (path: string): Promise<void> => {
    if (leftOut.includes(path)) return;
    const stats = lstatSync(join(project, path));
    if (isIgnored(stats.isDirectory() ? `${path}/` : path)) return;
    if (neverUploaded.includes(basename(path)) && !(path === '.env' && existsSync(join(project, '.env/pyvenv.cfg')))) {
      if (path === '.env')
        notes.push('.env is not uploaded. Set its variables in `env`, or with `claudecluster secrets set`.');
      return;
    }
    if (stats.isFile()) entries.push({ path, kind: stats.mode & 0o100 ? 'executable' : 'file', sizeBytes: stats.size });
    else if (stats.isDirectory()) entries.push({ path, kind: 'directory', sizeBytes: 0 });
    else if (stats.isSymbolicLink()) entries.push({ path, kind: 'link', sizeBytes: 0 });
    else return void notes.push(`${visible(path)} is not uploaded: it is a socket, pipe or device.`);
    limit.add(path, stats.isFile() ? stats.size : 0);
    if (stats.isDirectory()) await selectDirectory(path);
  };

  const selectDirectory = async (dir: string): Promise<void> => {
    const depth = dir.split('/').length;
    if (depth > serviceDepthMax)
      throw cannotUpload(dir, `${depth} nested directories`, `at most ${serviceDepthMax}`, 'move it');
    for (const name of readdirSync(join(project, dir), 'buffer')) {
      const path = join(dir, name.toString());
      if (isUtf8(name)) await selectEntry(path);
      else if (!isIgnored(path)) throw cannotUpload(path, printable(name), 'a name in UTF-8', 'rename it');
      visited += 1;
      if (visited % entriesPerTurn === 0) await nextTurn();
    }
  };

  await selectDirectory('.');
  limit.check();
  return { entries, notes };
}
