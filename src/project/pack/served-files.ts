/** Checks the directories of a release that `static` and `assets` publish, after an upload's listing or a build. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { entriesIn, namesIn } from '../../base/files.ts';
import { nearest } from '../../base/nearest.ts';
import { ClusterError } from '../../errors.ts';
import { inSlices } from '../../release/tree-hash.js';
import { nodeDirectory } from '../../services/build-protocol.ts';
import { servesOnlyFiles, startDirectory } from '../../services/spec.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { commandsOf, type Manifest, manifestNames } from '../manifest/manifest.ts';
import { readPackageJson } from '../manifest/project.ts';
import { servedDirectories } from '../manifest/site-fields.ts';
import { type Draft, type DraftEntry, follow, isFile, isListed, parentsOf } from './draft.ts';
import { type IsIgnored, ignoreFile } from './ignore-rules.ts';
import { publishesKey } from './published-keys.ts';
import { convertRuleFiles } from './rule-files.ts';

interface Served {
  draft: Draft;
  manifest: Manifest;
  field: string;
  /** As the manifest has it. */
  dir: string;
  /** From the top of the release. */
  top: string;
  /** Everything below it. */
  entries: DraftEntry[];
}

export const isBelow = (dir: string, path: string): boolean => dir === '.' || `${path}/`.startsWith(`${dir}/`);
export const pathFrom = (dir: string, path: string): string => posix.relative(`/${dir}`, `/${path}`) || '.';
/** Whether the file server answers for this path of a site. */
export const isPublic = (name: string): boolean =>
  !/(^|\/)\.(?!well-known\/)/.test(name) && !manifestNames.includes(name);
const invalid = ({ field }: Served, what: string, detail: ClusterError['detail']): ClusterError =>
  new ClusterError('release-invalid', `${field}: ${what}`, detail);

/** A release in which no command runs needs only its manifest and the served directories. */
export function withoutUnserved(manifest: Manifest, isIgnored: IsIgnored): IsIgnored {
  if (!servesOnlyFiles(manifest)) return isIgnored;
  const names = [...servedDirectories(manifest).map(({ dir }) => dir), ...manifestNames];
  const kept = names.map((name) => posix.join(startDirectory(manifest), name));
  return (path) => !kept.some((one) => isBelow(one, path) || isBelow(path.replace(/\/$/, ''), one)) || isIgnored(path);
}

/**
 * Also converts the draft's `_headers` and `_redirects`. The links must have their targets. Returns notes. Throws
 * ClusterError 'release-invalid' or errno errors.
 */
export async function checkServedFiles(draft: Draft, manifest: Manifest): Promise<string[]> {
  const notes = convertRuleFiles(draft, manifest);
  for (const {
    field: [field = ''],
    dir,
  } of servedDirectories(manifest)) {
    const top = posix.join(startDirectory(manifest), dir);
    const entries = [...draft.entries.values()].filter(
      ({ path }) => isBelow(top, path) && !isBelow(nodeDirectory, path),
    );
    const served = { draft, manifest, field, dir, top, entries };
    const isPartOfSite = field === 'assets' && manifest.static !== undefined && isBelow(manifest.static.dir, dir);
    refuseLink(served);
    const [first] = entries
      .filter(isFile)
      .map(({ path }) => pathFrom(top, path))
      .filter(isPublic);
    if (first === undefined && !isPartOfSite) throw nothingToServe(served);
    // A generator writes no such directory until the site has a script.
    if (first === undefined) notes.push(`\`assets\` names ${dir}, which has no files in this release.`);
    if (!isPartOfSite) await inSlices(refuseKeys(served));
    if (field === 'static') checkPages(served, first ?? '');
    notes.push(...checkCode(served), ...notesOnLinks(served));
  }
  return notes;
}

function refuseLink(served: Served): void {
  const { draft, manifest, top } = served;
  const link = [...parentsOf(top), top].map((path) => draft.entries.get(path)).find((one) => one?.kind === 'link');
  if (link?.target === undefined) return;
  const target = posix.join(posix.dirname(link.path), link.target, pathFrom(link.path, top));
  const real = pathFrom(startDirectory(manifest), target);
  const isUsable = !link.target.startsWith('/') && !/^\.\.?(\/|$)/.test(real);
  throw invalid(served, `${link.path} is a link to ${visible(link.target, 200)}`, {
    wanted: 'a directory, because hosts follow no link to it',
    next: isUsable ? `write ${visible(real, 200)} instead` : 'copy the public files into a directory of their own',
  });
}

/** Lists directories on disk, the shallow ones first, because the draft may have only the served ones. */
function directoriesIn(root: string, level = [''], depth = 4): string[] {
  const below = level.slice(0, 200).flatMap((dir) =>
    entriesIn(join(root, dir))
      .filter((one) => one.isDirectory() && !/^(node_modules|src|\.git|\.?venv|\.claudecluster.*)$/.test(one.name))
      .map(({ name }) => posix.join(dir, name)),
  );
  return depth === 1 ? below : [...below, ...directoriesIn(root, below, depth - 1)];
}

/** Returns the start of an advice, or ''. */
function suggestDirectory({ draft, manifest, field, dir }: Served): string {
  const root = join(draft.root, startDirectory(manifest));
  const others = directoriesIn(root).filter((path) => path !== dir);
  // Without `buildOutput`, an index.html at the top is usually a bundler's input.
  const likely =
    field === 'static'
      ? [...(manifest.built?.output ? ['.'] : []), ...others].filter((one) => existsSync(join(root, one, 'index.html')))
      : others.filter((path) => posix.basename(path) === posix.basename(dir));
  const best = likely.find((path) => isBelow(dir, path)) ?? likely[0] ?? nearest(dir, others);
  return best && best !== dir ? `did you mean ${best === '.' ? '`static: .`' : visible(best, 200)}? If not, ` : '';
}

function nothingToServe(served: Served): ClusterError {
  const { draft, manifest, dir, top } = served;
  if (draft.entries.has(top) && draft.entries.get(top)?.kind !== 'directory')
    return invalid(served, `${dir} is a file`, { next: 'name the directory that has it' });
  // macOS and Windows find `Dist` for `dist`, but hosts do not.
  const exists = (path: string): boolean =>
    path === '.' || namesIn(join(draft.root, posix.dirname(path))).includes(posix.basename(path));
  const names = [...parentsOf(top), top].every(exists) ? namesIn(join(draft.root, top)) : null;
  if (names?.some((name) => isPublic(name) && !draft.entries.has(posix.join(top, name))))
    return invalid(served, `the files of ${dir} are ignored`, { next: `remove their pattern from ${ignoreFile}` });
  const { built } = manifest;
  const addBuild = 'run `npm run build` first, or add `install: npm ci` and `build: npm run build` to the manifest';
  const remedy = built
    ? 'let `build` write it; files that git ignores do not reach the build'
    : readPackageJson(draft.root)?.scripts?.build
      ? addBuild
      : 'create the files first, or add a `build` that writes them';
  return invalid(
    served,
    `${dir} ${names ? 'has no files to serve' : 'does not exist'}${built ? ' after the build' : ''}`,
    {
      ...(built?.output && { wanted: `a path that starts inside \`buildOutput\` (${built.output})` }),
      next: suggestDirectory(served) + remedy,
    },
  );
}

function* refuseKeys(served: Served): Generator<void, void> {
  for (const { path, sizeBytes } of served.entries.filter(isListed)) {
    if (publishesKey(join(served.draft.root, path), sizeBytes))
      throw invalid(served, `${visible(path, 200)} has a private key`, {
        wanted: 'no key in a directory that visitors can download',
        next: `move the key elsewhere, or list the file in ${ignoreFile}`,
      });
    yield;
  }
}

/** Returns null unless the path leads to something inside the directory. */
function findServed({ draft, top }: Served, path: string): DraftEntry | null {
  const found = follow(draft, path);
  return found !== null && found !== 'host' && isBelow(top, found.path) ? found : null;
}

/** @param example a file of the site */
function checkPages(served: Served, example: string): void {
  const { manifest, dir, top } = served;
  const { health, static: { fallback } = {} } = manifest;
  const lacks = (name: string): boolean =>
    (findServed(served, posix.join(top, name))?.kind ?? 'directory') === 'directory';
  const subject = dir === '.' ? 'the directory' : dir;
  if (fallback !== undefined && lacks(fallback))
    throw invalid(served, `${subject} has no ${fallback}`, {
      next: `${suggestDirectory(served)}correct \`fallback\`, whose path starts inside \`dir\``,
    });
  if (fallback !== undefined || health.kind !== 'http' || health.path !== '/' || !lacks('index.html')) return;
  const path = example.split('/').map(encodeURIComponent).join('/');
  throw invalid(served, `${subject} has no index.html`, {
    next: `${suggestDirectory(served)}add that file; for a site without a home page, write \`health: /${path}\``,
  });
}

/** Only `static` may publish the project itself. Returns notes. */
function checkCode(served: Served): string[] {
  const { draft, manifest, field, dir, top } = served;
  const isServed = (name: string): boolean => {
    const path = posix.join(startDirectory(manifest), name);
    return isBelow(top, path) && draft.entries.has(path);
  };
  const programs = commandsOf(manifest)
    .flatMap(
      ({ argv }) =>
        argv.find((word, at) => (at === 0 ? /^[^/]+\// : /\.([cm]?[jt]s|py|rb|php|jar|sh)$/).test(word)) ?? [],
    )
    .filter(isServed);
  if (field === 'assets' && programs[0] !== undefined)
    throw invalid(served, `${dir} would publish the program ${visible(programs[0], 200)}`, {
      next: 'name a directory that has only files for browsers',
    });
  const names = [...new Set(programs), ...['package.json', 'node_modules'].filter(isServed)].map((one) => visible(one));
  const remedy = `To keep files private, give the site a directory of its own, or list them in ${ignoreFile}.`;
  return names.length === 0 ? [] : [`\`static\` also publishes ${namesText(names)}. ${remedy}`];
}

function notesOnLinks(served: Served): string[] {
  const { manifest, field, top, entries } = served;
  const isLost = (path: string): boolean => field === 'assets' || findServed(served, path) === null;
  const links = entries.filter(({ kind, path }) => kind === 'link' && isPublic(pathFrom(top, path)) && isLost(path));
  const names = namesText(
    links.map(({ path }) => visible(path)),
    3,
  );
  const rule = field === 'assets' ? 'keeps no links' : 'follows no link out of its directory';
  const data = field === 'static' ? (manifest.data ?? []).filter((path) => isBelow(served.dir, path)) : [];
  return [
    ...(links.length > 0 ? [`\`${field}\` ${rule}: ${names}. Use copies instead.`] : []),
    ...data.map((path) => `\`static\` does not serve ${path}, because it is in \`data\`.`),
  ];
}
