// Copies the manual into the package, with every file that its pages link to.
import { cp, mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';

const roots = ['README.md', 'CHANGELOG.md', 'docs', 'contrib'];
/** Debian packages must not have version control files, and trying an example may leave the others behind. */
const leftOut = ['.gitignore', '.venv', 'node_modules', '__pycache__'];
/** Code, which stays as it is, or the path of a link. */
const codeOrLink = /^```.*?^```|`[^`\n]*`|(?<=\]\()(?!\w+:)([^)#\s]+)/gms;

/**
 * The pages of docs/ and of its folders move to the top of `out`, because the alerts of earlier releases link to
 * them there. The index becomes index.md, beside the project's README.md. All other files keep their paths.
 * Throws if a link leads nowhere.
 * @param {string} repo
 * @param {string} out
 */
export async function copyManual(repo, out) {
  /** @param {string} path */
  const packaged = (path) =>
    join(
      out,
      path === 'docs/README.md'
        ? 'index.md'
        : path.replace(/^docs(\/(guides|reference|operating|internals))?(\/|$)/, ''),
    );
  // The loop also visits the paths that it adds.
  const paths = new Set(roots);
  for (const path of paths) {
    const [from, to] = [join(repo, path), packaged(path)];
    await mkdir(dirname(to), { recursive: true });
    if ((await stat(from)).isDirectory()) {
      for (const name of await readdir(from)) if (!leftOut.includes(name)) paths.add(join(path, name));
    } else if (path.endsWith('.md')) {
      /** @type {(code: string, link: string | undefined) => string} */
      const follow = (code, link) => {
        if (link === undefined) return code;
        const target = join(dirname(path), link);
        paths.add(target);
        return relative(dirname(to), packaged(target)) || '.';
      };
      await writeFile(to, (await readFile(from, 'utf8')).replace(codeOrLink, follow));
    } else await cp(from, to);
  }
}
