/**
 * Finds the directories in which an application seems to keep its users' files: git keeps them empty or ignores them.
 * `data` hides a directory's own files, so one with code is never among them.
 */
import { lstatSync } from 'node:fs';
import { join, posix, resolve } from 'node:path';
import { orElse } from '../../base/files.ts';
import { isWithin } from '../../base/paths.ts';
import { findNestedPath, isDataPath } from '../../release/service-spec.ts';
import { findRepository, pathBelow, readProjectFile } from '../manifest/project.ts';
import { createGitRules } from '../pack/git-ignore.ts';
import type { IsIgnored } from '../pack/ignore-rules.ts';
import { walkDirectories, walkFiles } from '../walk.ts';
import type { Extra } from './propose-extras.ts';

const uploadsName = /^(\w+[-_])?upload(s|ed)?([-_]?(files|images))?$/i;
/** Modules and artwork have these names too. */
const storageName = /^(media([-_]?(files|root))?|storage|attachments|avatars|files|((app|user|pb)[-_]?)?data)$/i;
const sourceDirectory = /(^|\/)(src|lib|internal|pkg|cmd|assets|components|modules|resources)\//;
const notSearched =
  /^[._]|^(node_modules|vendor|venv|deps|dist|build|out|target|te?mp|cache|logs?|docs?|examples?|tests?|spec|e2e|cypress|fixtures|testdata|templates|views|docker)$/;
const codeFile =
  /\.([cm]?[jt]sx?|vue|svelte|astro|py|rb|erb|go|rs|php|java|kt|scala|cs|exs?|c|cpp|h|sh|s?css|ejs|hbs|pug|prisma)$/;
const placeholder = /^\.|^(readme|placeholder|empty)(\.(md|txt))?$/i;

const directoriesMax = 500;
const offeredMax = 8;

const hasDataName = (path: string): boolean =>
  uploadsName.test(posix.basename(path)) || (storageName.test(posix.basename(path)) && !sourceDirectory.test(path));

function holdsData(dir: string, path: string, isIgnored: IsIgnored): boolean {
  const files = Array.from(walkFiles(dir, { top: path, directoriesMax }), (file) => file.path);
  // A broad pattern also matches code that git tracks. Only a directory's own .gitignore shows that code is generated.
  const isGenerated = (file: string): boolean =>
    isIgnored(file) && readProjectFile(dir, `${posix.dirname(file)}/.gitignore`) !== '';
  if (files.some((file) => codeFile.test(file) && !isGenerated(file))) return false;
  const isPlaceholder = (file: string): boolean => placeholder.test(posix.basename(file));
  const ignoresNewFiles = isIgnored(`${path}/new-file`);
  const isForUploads = uploadsName.test(posix.basename(path));
  // A default avatar may lie among the uploads.
  if (ignoresNewFiles && isForUploads) return true;
  if (files.some((file) => !isPlaceholder(file) && !isIgnored(file))) return false;
  // An empty directory with another name may be a submodule that is not checked out.
  return ignoresNewFiles || isForUploads || files.some(isPlaceholder);
}

/** Returns the paths that the .gitignore in `at` names without wildcards. A fresh checkout lacks such directories. */
function namedInGitIgnore(dir: string, at: string): string[] {
  return readProjectFile(dir, `${at}/.gitignore`)
    .split(/[\r\n]+/)
    .flatMap((line) => {
      const path = /^(?:\*\*)?\/?([\w.@+/-]+?)[/*]*$/.exec(line.trim())?.[1];
      if (path === undefined) return [];
      // A repository's pattern without a directory also applies in a project below its top.
      const base = at.startsWith('..') && !path.includes('/') ? '.' : at;
      return pathBelow(dir, join(dir, base, path)) ?? [];
    });
}

function search(dir: string): string[] {
  const repository = findRepository(dir) ?? dir;
  const prefix = posix.join(pathBelow(repository, dir) || '.', '/').replace(/^\.\//, '');
  const inRepository = createGitRules(repository);
  // The project may only lie in an ignored directory of some other repository.
  const isOwn = prefix === '' || !inRepository(prefix);
  const isIgnored: IsIgnored = isOwn ? (path) => inRepository(prefix + path) : createGitRules(dir);
  const searched: string[] = [];
  const present: string[] = [];
  const enters = (name: string, path: string): boolean =>
    !notSearched.test(name) && !present.includes(path) && !isIgnored(`${path}/`);
  for (const { path: at, entries } of walkDirectories(dir, { enters, directoriesMax })) {
    searched.push(at);
    for (const { name } of entries.filter((entry) => entry.isDirectory() && !notSearched.test(entry.name))) {
      const path = posix.join(at, name);
      if (hasDataName(path) && holdsData(dir, path, isIgnored)) present.push(path);
    }
  }
  const above = isOwn ? (prefix.match(/\//g) ?? []).map((_, depth) => '../'.repeat(depth + 1)) : [];
  const isMissing = (path: string): boolean => orElse(() => lstatSync(join(dir, path)), null) === null;
  // The pattern `uploads` is meant for public/uploads if that exists, and public/storage is a link into storage.
  const hasNamesake = (path: string): boolean => present.some((one) => posix.basename(one) === posix.basename(path));
  const missing = [...above, ...searched]
    .flatMap((at) => namedInGitIgnore(dir, at))
    .filter((path) => searched.includes(posix.dirname(path)) && hasDataName(path) && isMissing(path))
    .filter((path) => isIgnored(`${path}/new-file`) && !hasNamesake(path));
  return [...new Set([...present, ...missing])].filter(isDataPath).slice(0, offeredMax).sort();
}

/** Returns paths that `data` can have together. A project whose .gitignore is too large has none. */
export const findUploadDirectories = (dir: string): string[] => orElse(() => search(resolve(dir)), []);

/**
 * @param others the project's other offers
 * @param writable the directories that the proposal has under `writable`
 */
export function offerUploads(dir: string, others: Extra[], writable: string[]): Extra[] {
  const isOffered = (path: string): boolean =>
    others.some(({ name, value }) => name === 'data' && isWithin(path, value));
  const paths = findUploadDirectories(dir).filter(
    (path) => !isOffered(path) && findNestedPath([...writable, path]) === undefined,
  );
  return uploadsOffer(paths);
}

export function uploadsOffer(paths: string[]): Extra[] {
  if (paths.length === 0) return [];
  return [
    {
      name: 'uploads',
      value: paths.join(' '),
      reason: `The project seems to write to ${paths.join(', ')}, whose files git does not keep.`,
      purpose: 'allow those writes and keep the files across releases',
    },
  ];
}
