/** Decides which files inside `data` are packed: only those that `initialData` names. */
import { posix } from 'node:path';
import { isWithin } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { initialDataDir, isAccessRule } from '../../services/initial-data.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { findAccessRules } from './data-directories.ts';
import { addEntry, type Draft, isFile } from './draft.ts';
import { type IsIgnored, ignoreFile } from './ignore-rules.ts';
import { cannotUpload } from './select-files.ts';

/** `data` and `initialData`, from the top of the packed directory. */
export interface DataPaths {
  data: string[];
  initial: string[];
}

export const dataPathsOf = (manifest: { data?: string[]; initialData?: string[] }, dir: string): DataPaths => ({
  data: (manifest.data ?? []).map((path) => posix.join(dir, path)),
  initial: (manifest.initialData ?? []).map((path) => posix.join(dir, path)),
});

/** Whether a path is inside `data`, and neither initial data nor a directory on the way to some. */
export const isLocalData = ({ data, initial }: DataPaths, path: string): boolean =>
  data.some((dir) => isWithin(path, dir)) && !initial.some((one) => isWithin(path, one) || isWithin(one, path));

/** A link would lead elsewhere once it is copied. Throws ClusterError 'release-invalid'. */
export function refuseInitialLinks({ entries }: Draft, { data }: DataPaths): void {
  for (const { path, kind } of entries.values())
    if (kind === 'link' && data.some((dir) => isWithin(path, dir)))
      throw cannotUpload(path, 'a link', 'only files and directories in `initialData`', 'replace it with a copy');
}

type Served = Pick<ServiceSpec, 'run' | 'packages' | 'initialData'>;

/** Only Apache obeys .htaccess. For any other server, a missing rule proves no leak. */
const runsApache = ({ run, packages = [] }: Served): boolean =>
  [...run, ...packages].some((word) => /apache2|\bhttpd\b/.test(word) && !word.includes('apache2-utils'));

function missingRules(rules: string[], { initialData = [] }: Served): ClusterError {
  const names = rules.map((path) => visible(path, 200));
  return new ClusterError('release-invalid', `Apache would serve \`data\` without ${namesText(names, 20)}`, {
    seen: 'access rules inside `data`, whose content is not uploaded',
    wanted: 'each rule on the hosts, so that visitors get no file that it denies',
    next: `write \`initialData: [${[...initialData, ...names].join(', ')}]\` in the manifest, or list a needless rule in ${ignoreFile}`,
  });
}

/**
 * Wraps the ignore rules of a listing. Afterwards, `notes` warns about the access rules that the draft lacks. It throws
 * ClusterError 'release-invalid' if Apache would lack one that nobody has chosen to ignore.
 */
export function watchAccessRules(
  isIgnored: IsIgnored,
  paths: DataPaths,
  manifest: Served,
): { isIgnored: IsIgnored; notes(draft: Draft): string[] } {
  const ignored: string[] = [];
  const warn = (rules: string[], next: string): string[] => {
    const names = namesText(
      rules.map((path) => visible(path, 200)),
      20,
    );
    const [subject, denies] =
      rules.length === 1 ? [`rule ${names} does`, 'it denies'] : [`rules ${names} do`, 'they deny'];
    return rules.length === 0
      ? []
      : [`The access ${subject} not reach the hosts, so visitors may get files that ${denies}. ${next}`];
  };
  return {
    isIgnored(path) {
      const isLeftOut = isIgnored(path);
      if (isLeftOut && isAccessRule(path)) ignored.push(path);
      return isLeftOut;
    },
    notes({ root, entries }) {
      const inData = findAccessRules(root, paths.data).filter((path) => !entries.has(path));
      const unnamed = inData.filter((path) => isLocalData(paths, path));
      const needed = unnamed.filter((path) => path.endsWith('.htaccess') && !isIgnored(path));
      if (needed.length > 0 && runsApache(manifest)) throw missingRules(needed, manifest);
      const others = [...new Set([...ignored, ...inData])].filter((path) => !unnamed.includes(path));
      return [
        ...warn(unnamed, 'List each rule in `initialData`.'),
        ...warn(others, `Check ${ignoreFile}, and with \`build\` also .gitignore.`),
      ];
    },
  };
}

/**
 * Moves the initial data aside, because links take the place of `data`. The files must be hashed. Returns a note for each
 * directory that gets some. Throws ClusterError 'release-invalid'.
 */
export function moveInitialData(draft: Draft, { data, initial }: DataPaths, home: string): string[] {
  const missing = initial.find((path) => !draft.entries.has(path));
  if (missing !== undefined) {
    throw new ClusterError('release-invalid', `initialData: ${missing} does not exist, or is ignored`, {
      next: `correct the path, or check ${ignoreFile}, and with \`build\` also .gitignore`,
    });
  }
  return data
    .filter((dir) => draft.entries.has(dir))
    .map((dir) => {
      const files: string[] = [];
      for (const entry of [...draft.entries.values()].filter(({ path }) => isWithin(path, dir))) {
        const { path } = entry;
        draft.entries.delete(path);
        // The source of a build has these for its empty directories.
        if (path.endsWith('/.gitkeep') && !initial.includes(path)) continue;
        addEntry(draft, { ...entry, path: `${initialDataDir}/${posix.relative(`/${home}`, `/${path}`)}`, from: path });
        if (isFile(entry)) files.push(visible(path.slice(dir.length + 1), 60));
      }
      return `A new ${dir} starts with ${namesText(files, 12) || 'no files'}. A host that has data there keeps it, and gets only missing access rules.`;
    });
}
