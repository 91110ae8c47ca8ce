/** Decides whether a project is built with the workspace that it is a package of. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { parse } from 'yaml';
import { entriesIn, orElse } from '../../base/files.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { isDataPath } from '../../release/service-spec.ts';
import { visible } from '../manifest/field-types.ts';
import { pathBelow, readPackageJson, readProjectFile } from '../manifest/project.ts';
import { chooseManager } from './choose-manager.ts';
import { packageManagers } from './package-managers.ts';
import { findWorkspace } from './workspace.ts';

export interface WorkspacePackage {
  /** The workspace's directory. */
  root: string;
  /** Of the package, from `root`. */
  path: string;
  /** The paths of the other packages that it depends on, each after its own dependencies. */
  siblings: string[];
}

/** With one of these, a package installs by itself. */
const ownFiles = [...packageManagers.flatMap(({ lockFiles }) => lockFiles), 'pnpm-workspace.yaml'];
const standsAlone = (dir: string): boolean => ownFiles.some((name) => existsSync(join(dir, name)));

/** Returns the directories below `at` that the parts of a pattern such as `apps/*` match. */
function matchDirectories(root: string, at: string, parts: string[]): string[] {
  const [part, ...rest] = parts;
  if (part === undefined) return [at];
  if (!/[*?{]/.test(part)) return matchDirectories(root, posix.join(at, part), rest);
  const source = part.replace(/\{([\w.,-]*)\}|\*+|\W/g, (text, choices?: string) => {
    if (choices !== undefined) return `(${choices.replaceAll(',', '|')})`;
    return text === '?' ? '.' : text.startsWith('*') ? '.*' : `\\${text}`;
  });
  const pattern = new RegExp(`^(?!\\.|node_modules$)${source}$`);
  const below = entriesIn(join(root, at))
    .filter((entry) => entry.isDirectory() && pattern.test(entry.name))
    .flatMap(({ name }) => matchDirectories(root, posix.join(at, name), part === '**' ? parts : rest));
  return part === '**' ? [...matchDirectories(root, at, rest), ...below] : below;
}

/** Returns the paths of a workspace's packages, or none for another project. */
export function listPackages(root: string): string[] {
  const ofPnpm: unknown = orElse(
    () => parse(readProjectFile(root, 'pnpm-workspace.yaml'), { logLevel: 'error' }),
    null,
  );
  const declared = [ofPnpm, readPackageJson(root)?.workspaces].map((one) => (isRecord(one) ? one.packages : one));
  const patterns = (declared.find(Array.isArray) ?? []).map(String);
  const match = (pattern: string): string[] => matchDirectories(root, '.', pattern.split('/'));
  const excluded = new Set(patterns.filter((one) => one.startsWith('!')).flatMap((one) => match(one.slice(1))));
  return patterns.flatMap(match).filter((path) => !excluded.has(path) && existsSync(join(root, path, 'package.json')));
}

function dependenciesOf(dir: string): Record<string, unknown> {
  const { dependencies, devDependencies, optionalDependencies, peerDependencies } = readPackageJson(dir) ?? {};
  return { ...peerDependencies, ...optionalDependencies, ...devDependencies, ...dependencies };
}

/** Returns null unless a workspace lists this directory, and it has no lock file of its own. */
export function findWorkspacePackage(dir: string): WorkspacePackage | null {
  const root = standsAlone(dir) ? undefined : findWorkspace(dir)?.root;
  if (root === undefined) return null;
  const [path, all] = [pathBelow(root, dir) ?? '', listPackages(root)];
  if (!all.includes(path)) return null;
  const unvisited = new Map(
    all.filter((one) => one !== path).map((one) => [readPackageJson(join(root, one))?.name, one]),
  );
  const siblingsOf = (from: string): string[] =>
    Object.keys(dependenciesOf(join(root, from))).flatMap((name) => {
      const sibling = unvisited.get(name);
      unvisited.delete(name);
      return sibling === undefined ? [] : [...siblingsOf(sibling), sibling];
    });
  return { root, path, siblings: siblingsOf(path) };
}

/** Whether the package has a dependency that no registry provides. */
function dependsOnWorkspace({ root, path, siblings }: WorkspacePackage): boolean {
  const ranges = dependenciesOf(join(root, path));
  if (Object.values(ranges).some((range) => /^(workspace:|catalog:|(file:|link:)?\.\.\/)/.test(String(range))))
    return true;
  return siblings.some((sibling) => {
    const { name = '', private: isPrivate, files, publishConfig } = readPackageJson(join(root, sibling)) ?? {};
    const looksPublished = !isPrivate && (files ?? publishConfig) !== undefined && ranges[name] !== '*';
    return name in ranges && !looksPublished;
  });
}

/** The script without comments, followed by the shell scripts and the scripts of package.json that it names. */
function withCalledScripts(dir: string, script: string): string {
  const called = [
    ...(script.match(/[\w./-]+\.sh\b|\.\/[\w/-]+/g) ?? []).map((file) => readProjectFile(dir, file)),
    ...[...script.matchAll(/\brun ([\w:.-]+)/g)].map(([, name = '']) => readPackageJson(dir)?.scripts?.[name] ?? ''),
    /\bmake\b/.test(script) ? readProjectFile(dir, 'Makefile') : '',
  ];
  return [script, ...called].join('\n').replace(/(^|\s)#.*/g, '');
}

const usesManager = /\bnpm (ci|clean-install|i|install)\b|\b(pnpm|yarn|bun)\b/;
const installsWithoutLock = /\bnpm (i|install)\b(?![^\n;&|]* (-g|--global)\b)|--no-frozen-lockfile/;
const requiresLock = /\bnpm (ci|clean-install)\b|\bpnpm\b.* --frozen-lockfile(?!=false)|--immutable\b/;
const bringsManager = /\bcorepack\b|\bnpx [^\n;&|]*\b(pnpm|yarn|bun)\b| (-g|--global)\b/;
const namesWorkspace =
  /\bnpm [^\n;&|]*(--workspaces?|--include-workspace-root|-w)\b|(\bcd|--prefix|--dir|-C)[ =]\.\.(?![\w.])/;

/** A script that works in the package alone must keep its source, and with it its release. */
function needsWorkspace(found: WorkspacePackage, script: string): boolean {
  const dir = join(found.root, found.path);
  const text = withCalledScripts(dir, script);
  const entered = [...text.matchAll(/(?:\bcd|--prefix|--dir|-C)[ =](?!\.\.)([\w./-]+)/g)].map(([, path = '']) => path);
  // After `cd client`, `cd ..` only returns.
  if (entered.length === 0 && namesWorkspace.test(text)) return true;
  if (!usesManager.test(text)) return false;
  if (dependsOnWorkspace(found)) return true;
  if (installsWithoutLock.test(text) || entered.some((path) => standsAlone(join(dir, path)))) return false;
  return requiresLock.test(text) || !bringsManager.test(text);
}

/**
 * Returns the workspace that is the source of this project's build, or null if the project itself is. Throws ClusterError
 * 'release-invalid'.
 */
export function chooseWorkspace(dir: string, script: string): { workspace: WorkspacePackage | null; notes: string[] } {
  const workspace = findWorkspacePackage(dir);
  if (workspace === null) return { workspace, notes: [] };
  const { root, path } = workspace;
  if (!needsWorkspace(workspace, script)) {
    const { manager, major } = chooseManager(dir, root);
    const install = manager.install(major, true).join(' && ');
    const note = `This package is uploaded without its workspace. To include the workspace and its lock file, install with \`${install}\`.`;
    return { workspace: null, notes: [note] };
  }
  // An absolute path would make this a new note in each checkout.
  const note = `${path} is uploaded with its workspace, which begins at ${posix.relative(`/${path}`, '/')}.`;
  if (isDataPath(path)) return { workspace, notes: [note] };
  throw new ClusterError('release-invalid', `${visible(path)} cannot be built with its workspace`, {
    wanted: 'a path with letters, digits and . _ @ + -',
    next: "rename the package's directory, or deploy the workspace's root",
  });
}
