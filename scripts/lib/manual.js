// Selects the files of the manual that the package ships. They keep the layout of the repository, so that their links work.
import { readdir, readFile, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';

const roots = ['README.md', 'CHANGELOG.md', 'docs', 'contrib'];
/** Debian packages must not have version control files, and trying an example may leave the others behind. */
const leftOut = ['.gitignore', '.venv', 'node_modules', '__pycache__'];

/**
 * Returns the manual and every file that its pages link to, as paths from `repo`. Throws if a link leads nowhere.
 * @param {string} repo
 * @returns {Promise<string[]>}
 */
export async function manualFiles(repo) {
  const files = [];
  // The loop also visits the paths that it adds.
  const paths = new Set(roots);
  for (const path of paths) {
    if ((await stat(join(repo, path))).isDirectory()) {
      for (const name of await readdir(join(repo, path))) if (!leftOut.includes(name)) paths.add(join(path, name));
      continue;
    }
    files.push(path);
    if (!path.endsWith('.md')) continue;
    const prose = (await readFile(join(repo, path), 'utf8')).replace(/^```.*?^```|`[^`\n]*`/gms, '');
    for (const [, target] of prose.matchAll(/\]\((?!\w+:)([^)#\s]+)/g)) paths.add(join(dirname(path), target));
  }
  return files;
}
