/** Makes a Python virtual environment work on the hosts, or says why it cannot. */
import { lstatSync, readFileSync, readlinkSync } from 'node:fs';
import { dirname, join, posix, resolve } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { visible } from '../manifest/field-types.ts';
import { homeExplained, isInHome } from '../manifest/manifest-values.ts';
import { isNamed, readProjectFile } from '../manifest/project.ts';
import { type Draft, type DraftEntry, fileInMemory, isFile } from './draft.ts';
import { ignoreFile } from './ignore-rules.ts';
import { wayInProject } from './links.ts';
import { describeHosts, type Host } from './target-nodes.ts';

export const virtualenvsIn = (entries: DraftEntry[]): string[] =>
  entries.filter(({ path }) => isNamed(path, 'pyvenv.cfg')).map(({ path }) => posix.dirname(path));

const minorOf = (version = ''): string | undefined => /^\d+\.\d+/.exec(version)?.[0];

/** Follows the links of bin/python to the first path outside the environment. Returns null if there is none. */
function interpreterOf(dir: string): string | null {
  let path = join(dir, 'bin/python');
  for (let hops = 0; hops < 10 && path.startsWith(`${dir}/`); hops += 1) {
    if (!lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink()) return null;
    path = resolve(dirname(path), readlinkSync(path));
  }
  return path;
}

/** Returns notes. Throws ClusterError 'release-invalid' if the hosts lack the Python that the environment needs. */
export function checkVirtualenv(project: string, name: string, hosts: Host[], isBuilt: boolean): string[] {
  const dir = join(project, name);
  const config = readProjectFile(dir, 'pyvenv.cfg');
  const cannotRun = (seen: string, wanted: string, remedy: string): ClusterError =>
    new ClusterError('release-invalid', `the virtual environment ${visible(name)} cannot run on a host`, {
      seen,
      wanted,
      next: `${remedy}, or list it in ${ignoreFile}`,
    });
  const home = /^home\s*=\s*(.+)$/m.exec(config)?.[1] ?? '';
  if (isInHome(home)) {
    const remedy = 'create it again with `/usr/bin/python3 -m venv --clear`';
    throw cannotRun(`its Python is in ${visible(home)}`, `a Python in /usr: ${homeExplained}`, remedy);
  }
  if (/^[a-z]:\\/i.test(home))
    return [`${visible(name)} was created on Windows and cannot run on a host. Create it on Linux, for example in CI.`];
  const created = /^version(?:_info)?\s*=\s*(\d+(?:\.\d+){1,2})/m.exec(config)?.[1];
  const version = minorOf(created);
  const other = hosts.filter(({ python }) => minorOf(python) !== version);
  const interpreter = interpreterOf(dir) ?? '/usr/bin/python3';
  const isBundled = [interpreter, home].some((path) => path.startsWith(`${project}/`));
  if (version === undefined || other.length === 0 || isBundled) return [];
  const found = describeHosts(other, ({ python }) => (python ? `Python ${minorOf(python)}` : 'no /usr/bin/python3'));
  // Hosts report only /usr/bin/python3. They may have another version beside it.
  if (!/^(\/usr)?\/bin\/python3?$/.test(interpreter) || other.every(({ python }) => python === undefined))
    return [`${visible(name)} needs Python ${version} as ${visible(interpreter)}, but the hosts report ${found}.`];
  throw cannotRun(
    `it was created with Python ${created}`,
    found,
    isBuilt
      ? 'limit `hosts` to those with one version of Python'
      : "create it again with the hosts' version, for example in CI or in a container",
  );
}

/** pip names the interpreter in the first line, or in a shell preamble if its path is long or has spaces. */
const pipHeaders = [
  /^#!\/bin\/sh\n'''exec' ["']?\/[^\n]*\/bin\/(python[\d.]*)["']?((?: -\w+)*) "\$0" "\$@"\n' '''\n/,
  /^#!\/[^\n]*\/bin\/(?:env )?(python[\d.]*)((?: -\w+)*)\r?\n/,
];

/** It is one line, so the script's encoding declaration and docstring keep their positions. */
const portableHeader = (_header: string, python: string, flags: string): string =>
  `#!/usr/bin/env -S sh -c 'exec "$(dirname "$(realpath "$0")")/${python}"${flags} "$0" "$@"'\n`;

function rewrite(draft: Draft, file: DraftEntry, encoding: BufferEncoding, change: (text: string) => string): void {
  if (!isFile(file) || file.sizeBytes > 1 << 20) return;
  const before = (file.content ?? readFileSync(join(draft.root, file.path))).toString(encoding);
  const after = change(before);
  if (after !== before) draft.entries.set(file.path, fileInMemory(file.path, Buffer.from(after, encoding), file.kind));
}

/**
 * Makes scripts run with the Python beside them, and makes the paths of editable installs relative. Throws errno errors.
 * @param project the path by which the user named the project
 */
export function relocateVirtualenv(draft: Draft, project: string, name: string): void {
  const prefix = name === '.' ? '' : `${name}/`;
  for (const file of draft.entries.values()) {
    if (!file.path.startsWith(prefix)) continue;
    const path = file.path.slice(prefix.length);
    if (file.traits?.script !== undefined && /^bin\/[^/]+$/.test(path)) {
      rewrite(draft, file, 'latin1', (text) => {
        const header = pipHeaders.find((pattern) => pattern.test(text));
        return header === undefined ? text : text.replace(header, portableHeader);
      });
    } else if (/^lib\/[^/]+\/[^/]+\/[^/]*\.pth$/.test(path)) {
      const relocate = (line: string): string => wayInProject([draft.root, project], file.path, line) ?? line;
      rewrite(draft, file, 'utf8', (text) => text.replace(/^\/.*$/gm, relocate));
    } else if (/^lib\/[^/]+\/[^/]+\/__editable__\w+_finder\.py$/.test(path)) {
      // setuptools maps each package of an editable install to its directory.
      const relocate = (literal: string, to: string): string => {
        const way = wayInProject([draft.root, project], file.path, to);
        return way === null ? literal : `str(Path(__file__).parent.joinpath('${way}').resolve())`;
      };
      rewrite(draft, file, 'utf8', (text) =>
        text.replace(/^(MAPPING|NAMESPACES)\b.*$/gm, (line) => line.replace(/'(\/[^'\\]*)'/g, relocate)),
      );
    }
  }
}

/**
 * Makes `activate` find its environment in another place. A script that `sh` reads cannot know its own path, so there it
 * must be read from the release's directory, in which commands start. Throws errno errors.
 */
export function relocateActivate(draft: Draft, name: string): void {
  const file = draft.entries.get(posix.join(name, 'bin/activate'));
  if (file === undefined || !/^[\w./@+-]+$/.test(name)) return;
  const found = `"$(dirname "$(dirname "$(realpath "\${BASH_SOURCE:-${file.path}}")")")"`;
  rewrite(draft, file, 'utf8', (text) => text.replace(/(?<=^\s*(?:export )?VIRTUAL_ENV=)["']?\/.*$/gm, () => found));
}
