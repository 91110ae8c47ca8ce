/** Lists the files of a project that may describe its container. */
import { walkFiles } from '../../walk.ts';

const notSearched = /^\.(?!docker$)|^(node_modules|vendor|venv|third[_-]party|docs?|examples?|samples?|spec|e2e)$/;
/** A word in the path of a file for development, or for a server beside the application. */
export const otherPurpose =
  /(^|[/._-])(dev|development|devcontainer|debug|local|tests?|ci|nginx|proxy|db|database)([/._-]|$)/i;

/** Yields the top first. Searches three levels, and stops early in a large project. */
export const listProjectFiles = (dir: string): ReturnType<typeof walkFiles> =>
  walkFiles(dir, { enters: (one) => !notSearched.test(one), levelsMax: 4, directoriesMax: 500 });

/** Returns the paths of the files whose name matches. */
export function listContainerFiles(dir: string, name: RegExp): string[] {
  return listProjectFiles(dir)
    .filter((file) => name.test(file.name) && !otherPurpose.test(file.path))
    .map(({ path }) => path)
    .toArray();
}
