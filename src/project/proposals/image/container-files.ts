/** Lists the files of a project that may describe its container. */
import { readdirSync } from 'node:fs';
import { join, posix } from 'node:path';
import { orElse } from '../../../base/files.ts';

const notSearched = /^\.(?!docker$)|^(node_modules|vendor|venv|third[_-]party|docs?|examples?|samples?|spec|e2e)$/;
/** A word in the path of a file for development, or for a server beside the application. */
export const otherPurpose =
  /(^|[/._-])(dev|development|devcontainer|debug|local|tests?|ci|nginx|proxy|db|database)([/._-]|$)/i;

/** Returns the paths of the files whose name matches, the top first. Searches three levels, and stops early in a large project. */
export function listContainerFiles(dir: string, name: RegExp): string[] {
  const queue = ['.'];
  const files: string[] = [];
  for (const at of queue)
    for (const entry of orElse(() => readdirSync(join(dir, at), { withFileTypes: true }), [])) {
      const path = posix.join(at, entry.name);
      if (!entry.isDirectory() && name.test(entry.name)) files.push(path);
      const isSearched = entry.isDirectory() && !notSearched.test(entry.name) && path.split('/').length <= 3;
      if (isSearched && queue.length < 500) queue.push(path);
    }
  return files.filter((path) => !otherPurpose.test(path));
}
