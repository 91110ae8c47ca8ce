/** Finds a project's package manager and its version. The client proposes from it, and a build provides it. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import satisfies from 'semver/functions/satisfies.js';
import minVersion from 'semver/ranges/min-version.js';
import subset from 'semver/ranges/subset.js';
import validRange from 'semver/ranges/valid.js';
import { orElse } from '../../base/files.ts';
import { decodeText } from '../../base/user-text.ts';
import { readPackageJson, readProjectFile, readStart } from '../manifest/project.ts';
import { isCalledIn, type PackageManager, packageManagers } from './package-managers.ts';

/** How a project uses one manager. */
export interface ManagerUse {
  manager: PackageManager;
  /** The directory that it installs: that of the nearest lock file, or else the project. */
  root: string;
  /** The name of its own lock file there. */
  lockFile: string | undefined;
  /** The field of package.json that names it as the project's manager. */
  namedBy: string | undefined;
  /** The field from which `range` comes. */
  pinnedBy: string | undefined;
  /** A valid range of semver. */
  range: string;
  /** The lowest major version in the range. */
  major: number;
}

const upwards = (dir: string, top: string): string[] =>
  dir === top || dir === dirname(dir) ? [dir] : [dir, ...upwards(dirname(dir), top)];

const lockFileIn = (dir: string, { lockFiles }: PackageManager): string | undefined =>
  lockFiles.find((name) => existsSync(join(dir, name)));

/** A URL or a tag is no range. */
const asRange = (text = ''): string | undefined =>
  /^[\w .*^~<>=|-]{1,100}$/.test(text) && ![null, '*'].includes(validRange(text)) && minVersion(text) !== null
    ? text.trim()
    : undefined;

function declarationsIn(dir: string, { name }: PackageManager): { field: string; range: string | undefined }[] {
  const { packageManager = '', devEngines } = readPackageJson(dir) ?? {};
  const [named, version] = packageManager.trim().split(/[@+]/);
  const engines = [devEngines?.packageManager ?? []].flat().filter((one) => one.name === name);
  return [
    ...(named === name ? [{ field: 'packageManager', range: asRange(version) }] : []),
    ...engines.map((one) => ({ field: 'devEngines', range: asRange(one.version?.split('+')[0]) })),
  ];
}

/** Looks from `dir` up to `top`, the root of its workspace. */
export function findUse(manager: PackageManager, dir: string, top = dir): ManagerUse {
  const dirs = upwards(dir, top);
  const root = dirs.find((one) => packageManagers.some((any) => lockFileIn(one, any))) ?? dir;
  const lockFile = lockFileIn(root, manager);
  const lock = lockFile === undefined ? '' : orElse(() => decodeText(readStart(join(root, lockFile), 1 << 16)), '');
  const usual = manager.versionsFor(lock);
  const declarations = [root, ...dirs].flatMap((one) => declarationsIn(one, manager));
  // pnpm and Yarn refuse to work outside `engines`, but npm only warns.
  const engine = manager.name === 'npm' ? undefined : asRange(readPackageJson(root)?.engines?.[manager.name]);
  const pin = [...declarations, { field: 'engines', range: engine }].find(({ range }) => range !== undefined);
  // A range such as ">=8" also allows versions that cannot read the lock file.
  const range = pin?.range === undefined ? usual : narrow(pin.range, usual);
  const major = minVersion(range)?.major ?? 0;
  return { manager, root, lockFile, namedBy: declarations[0]?.field, pinnedBy: pin?.field, range, major };
}

/** Returns the part of `range` that is within `usual`, or all of it if there is none. */
function narrow(range: string, usual: string): string {
  if (subset(range, usual)) return range;
  if (subset(usual, range)) return usual;
  const parts = range.split('||').map((part) => `${validRange(part)} ${usual}`);
  return parts.filter((part) => minVersion(part) !== null).join(' || ') || range;
}

/** Chooses for a proposal. Locked versions count most, then package.json, then the last installation. */
export function chooseManager(dir: string, top = dir): ManagerUse & { notes: string[] } {
  const uses = packageManagers.map((manager) => findUse(manager, dir, top));
  const locked = uses.filter(({ lockFile }) => lockFile !== undefined);
  const candidates = locked.length > 0 ? locked : uses;
  const chosen =
    candidates.find(({ namedBy }) => namedBy === 'packageManager') ??
    candidates.find(({ namedBy }) => namedBy !== undefined) ??
    locked.find(({ manager, root }) => manager.traces.some((path) => existsSync(join(root, path)))) ??
    locked[0] ??
    (uses.find(({ manager }) => manager.name === 'npm') as ManagerUse);
  const notes = [...notesOnLockFiles(uses, chosen.manager.name), ...notesOnVersion(chosen)];
  const other = uses.find(({ namedBy }) => namedBy !== undefined);
  if (other !== undefined && chosen.namedBy === undefined) {
    const { name } = other.manager;
    notes.push(
      `\`${other.namedBy}\` in package.json names ${name}, but the lock file is ${chosen.lockFile}, so the build uses ${chosen.manager.name}. Correct the field, or run \`${name} install\` and change \`build\`.`,
    );
  }
  return { ...chosen, notes };
}

/** pnpm records its version in node_modules, which a build does not get. */
function notesOnVersion({ manager: { name, traces }, root, range, pinnedBy }: ManagerUse): string[] {
  const state = traces.map((path) => readProjectFile(root, path)).join('\n');
  const version = new RegExp(`packageManager"?: "?${name}@(\\d+\\.\\d+\\.\\d+)`).exec(state)?.[1];
  if (pinnedBy !== undefined || version === undefined || satisfies(version, range)) return [];
  return [
    `You installed with ${name} ${version}, but the build takes ${name} ${range}. To get your version, add \`"packageManager": "${name}@${version}"\` to package.json.`,
  ];
}

/** Names the lock files that no manager in a build's script reads. */
export function notesOnLockFiles(uses: ManagerUse[], script: string): string[] {
  // npm often only fetches another manager, or runs a script.
  const commands = script.replace(/\bnpx\b|\b(npm|bun) run\b|\bnpm (?=[^\n;&]*(-g|--global)\b)/g, '');
  const called = uses.filter(({ manager }) => isCalledIn(commands, manager));
  const used = called.find(({ lockFile }) => lockFile !== undefined) ?? called[0];
  const unused = uses.filter((use) => use.lockFile !== undefined && use.root === used?.root && !called.includes(use));
  const [first] = unused;
  if (used === undefined || first === undefined) return [];
  const files = unused.map(({ lockFile }) => lockFile).join(' and ');
  const remedy = `install with \`${first.manager.install(first.major, true).join(' && ')}\``;
  return [
    used.lockFile === undefined
      ? `The build uses ${used.manager.name}, so it may install other versions than those in ${files}. To get them, ${remedy}.`
      : `The project has several lock files. The build uses ${used.manager.name}, so ${used.lockFile} counts. Delete ${files}, or ${remedy}.`,
  ];
}
