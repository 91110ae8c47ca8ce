/** Makes the copy of a Python virtual environment work in any directory. */
import { chmodSync, lstatSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { visible } from './field-types.ts';
import { homeExplained, isInHome } from './manifest-fields.ts';
import { readProjectFile } from './project.ts';

/** Throws ClusterError 'release-invalid' if no service could use the Python that the environment was created with. */
export function checkVirtualenv(dir: string, name: string): void {
  const home = /^home\s*=\s*(.+)$/m.exec(readProjectFile(dir, 'pyvenv.cfg'))?.[1] ?? '';
  if (!isInHome(home)) return;
  throw new ClusterError('release-invalid', `the virtual environment ${visible(name)} cannot run on a host`, {
    seen: `its Python is in ${visible(home)}`,
    wanted: `a Python in /usr: ${homeExplained}`,
    next: 'create it again with `/usr/bin/python3 -m venv --clear`, or list it in .claudeclusterignore',
  });
}

/** pip names the interpreter in the first line, or in a shell preamble if its path is long or has spaces. */
const pipHeaders = [
  /^#!\/bin\/sh\n'''exec' ["']?\/[^\n]*\/bin\/(python[\d.]*)["']?((?: -\w+)*) "\$0" "\$@"\n' '''\n/,
  /^#!\/[^\n]*\/bin\/(?:env )?(python[\d.]*)((?: -\w+)*)\r?\n/,
];

/** It is one line, so the script's encoding declaration and docstring keep their positions. */
const portableHeader = (_header: string, python: string, flags: string): string =>
  `#!/usr/bin/env -S sh -c 'exec "$(dirname "$(realpath "$0")")/${python}"${flags} "$0" "$@"'\n`;

/** Never lists through a link. */
const list = (dir: string): string[] =>
  lstatSync(dir, { throwIfNoEntry: false })?.isDirectory() ? readdirSync(dir).map((name) => join(dir, name)) : [];

function rewrite(file: string, encoding: BufferEncoding, change: (text: string) => string): void {
  const stats = lstatSync(file);
  if (!stats.isFile() || stats.size > 1 << 20) return;
  const before = readFileSync(file, encoding);
  const after = change(before);
  if (after === before) return;
  chmodSync(file, 0o600);
  writeFileSync(file, after, encoding);
  chmodSync(file, stats.mode);
}

/**
 * Makes scripts run with the Python beside them, and makes the paths of editable installs relative. Throws errno errors.
 * @param inCopy maps an absolute path of the project to its copy; null for any other path
 */
export function relocateVirtualenv(dir: string, inCopy: (path: string) => string | null): void {
  for (const script of list(join(dir, 'bin'))) {
    rewrite(script, 'latin1', (text) => {
      const header = pipHeaders.find((pattern) => pattern.test(text));
      return header === undefined ? text : text.replace(header, portableHeader);
    });
  }
  const packages = list(join(dir, 'lib')).flatMap(list).flatMap(list);
  for (const file of packages.filter((path) => path.endsWith('.pth'))) {
    const relocate = (path: string): string => {
      const copy = inCopy(path);
      return copy === null ? path : relative(dirname(file), copy);
    };
    rewrite(file, 'utf8', (text) => text.replace(/^\/.*$/gm, relocate));
  }
}
