/** Everything that the result of `install` may depend on. The key has only hashes, because variables may be secret. */
import { createHash } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { join, posix } from 'node:path';
import { orElse } from '../../base/files.ts';
import type { BuildOrder } from '../../ports/builds.ts';
import { parentsOf } from '../../project/draft.ts';
import { namesText } from '../../project/field-types.ts';
import { matchInstallInputs } from '../../project/install-inputs.ts';
import { type ListEntry, listPath, shownPath } from '../../release/list.ts';
import { serviceDepthMax } from '../../release/service-tree.ts';
import type { Variables } from '../../services/environment.ts';

/** The name of each part for the user, and its hash. */
export type InstallKey = [name: string, hash: string][];

interface Causes {
  script: string;
  cwd: string;
  inputs: ListEntry[];
  env: Variables;
  /** The checksum of the archive of Node.js, and the package managers that the release gets. */
  runtime: string[];
  packages: string[];
}

/** Returns the entries of a source that `install` sees: its inputs, their directories, and the targets of their links. */
export function inputsIn(entries: ListEntry[], { recipe, spec }: BuildOrder): ListEntry[] {
  const home = listPath(spec.workspace ?? '');
  const isInput = matchInstallInputs((recipe.install?.inputs ?? []).map(listPath), home);
  const targetOf = ({ path, content }: ListEntry): string =>
    posix.join(posix.dirname(path), Buffer.from(content, 'hex').toString('latin1'), '.');
  const links = new Map(entries.filter(({ kind }) => kind === 'link').map((link) => [link.path, targetOf(link)]));
  const seen = new Set([home, ...parentsOf(home)]);
  const wanted = new Set(entries.filter(({ kind, path }) => kind !== 'dir' && isInput(path)).map(({ path }) => path));
  for (const path of wanted) {
    const way = [...parentsOf(path), path];
    for (const one of way) seen.add(one);
    const link = way.find((one) => links.has(one));
    if (link === undefined || way.length > serviceDepthMax) continue;
    const target = posix.join(links.get(link) ?? '', path.slice(link.length));
    wanted.add(target);
    for (const one of entries) if (one.path.startsWith(`${target}/`)) wanted.add(one.path);
  }
  // A workspace may reach a package through a link.
  for (const [path, target] of links) if (seen.has(target)) for (const one of [...parentsOf(path), path]) seen.add(one);
  return entries.filter(({ path }) => seen.has(path));
}

/** `dev up` gives them a new value for each build, and for each supervisor. */
const processMarks = ['CLAUDECLUSTER_INSTANCE', 'CLAUDECLUSTER_SERVICE_SUPERVISOR'];

/** Install scripts call these without the command naming them. */
const toolchain = ['node', 'python3', 'cc', 'c++'];

/** A sandbox cannot read dpkg's database. The linker's cache changes when a library comes or goes. */
function describeSystem({ script, env, packages }: Causes): unknown {
  const files = ['/etc/os-release', '/etc/ld.so.cache'].map((file) => orElse(() => readFileSync(file, 'latin1'), ''));
  const dirs = (env.PATH ?? '').split(':').filter((dir) => dir.startsWith('/'));
  const programs = [...new Set([...toolchain, ...(script.match(/[\w./+-]+/g) ?? [])])]
    .flatMap((word) => (word.startsWith('/') ? word : dirs.map((dir) => join(dir, word))))
    .flatMap((path) => {
      const stats = orElse(() => statSync(path, { throwIfNoEntry: false }), undefined);
      return stats?.isFile() && stats.mode & 0o111 ? `${path} ${stats.size} ${stats.mtimeMs}` : [];
    });
  return [process.arch, process.getuid?.(), packages, files, programs];
}

/** Call it before the build's own Node.js is in its place. */
export function installKey(causes: Causes): InstallKey {
  const { script, cwd, inputs, env, runtime } = causes;
  const part = (name: string, value: unknown): InstallKey[number] => [
    name,
    createHash('sha256').update(JSON.stringify(value)).digest('hex'),
  ];
  const variables = Object.entries(env).filter(([name]) => !processMarks.includes(name));
  return [
    part('the command', [script, cwd]),
    ...inputs.map(({ path, kind, mode, content }) => part(shownPath(path), [path, kind, mode, content])),
    ...variables.map((variable) => part(`$${variable[0]}`, variable)),
    part('the runtime', runtime),
    part("the host's system", describeSystem(causes)),
  ];
}

/** Returns null for equal keys. */
export function describeChange(before: InstallKey, now: InstallKey): string | null {
  const onlyIn = (one: InstallKey, other: InstallKey): string[] => {
    const hashes = new Set(other.map(([, hash]) => hash));
    return one.filter(([, hash]) => !hashes.has(hash)).map(([name]) => name);
  };
  const names = [...new Set([...onlyIn(now, before), ...onlyIn(before, now)])];
  // Another command may name other programs of the same system.
  if (names[0] === 'the command') return 'the command changed';
  return names.length === 0 ? null : `${namesText(names)} changed`;
}
