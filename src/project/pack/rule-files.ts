/** Replaces a site's `_headers` and `_redirects` with their rules, so that no host can serve them. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { readUserText } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';
import {
  isNetlifyConfig,
  isRuleSource,
  redirectStatuses,
  rulesBytesMax,
  rulesFile,
  type SiteRules,
} from '../../services/site-rules.ts';
import { startDirectory } from '../../services/spec.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import type { Manifest } from '../manifest/manifest.ts';
import { servedDirectories } from '../manifest/site-fields.ts';
import { addEntry, type Draft, fileInMemory, follow, isFile } from './draft.ts';
import { checkNetlifyFile, netlifyFile } from './netlify-config.ts';
import { type Line, linesOf, parseHeaders, parseRedirects, protectionIn, type Skip } from './rule-syntax.ts';

/** A build cuts off a note with more. */
const rangesPerNote = 60;

function fileAt(draft: Draft, path: string): string | null {
  const found = follow(draft, path);
  return found !== null && found !== 'host' && isFile(found) ? found.path : null;
}

function readLines(draft: Draft, path: string): Line[] {
  const file = fileAt(draft, path);
  if (file === null)
    throw new ClusterError('release-invalid', `static: ${path} is a link to a file that the release lacks`, {
      next: 'replace the link with a copy',
    });
  const lines = linesOf(readUserText(join(draft.root, file)));
  const login = lines.find(protectionIn);
  if (login === undefined) return lines;
  throw new ClusterError('release-invalid', `static: line ${login.number} of ${path} uses ${protectionIn(login)}`, {
    seen: 'hosts do not apply that rule, so the protected pages would be public',
    next: 'remove that line, and either protect the site with `access` in the manifest or remove the private pages',
  });
}

function notesOnSkipped(path: string, reason: string, lines: Line[]): string[] {
  const ranges: [first: number, last: number][] = [];
  for (const { number } of lines) {
    const range = ranges.at(-1);
    if (range?.[1] === number - 1) range[1] = number;
    else ranges.push([number, number]);
  }
  const startOf = ({ text }: Line): string => /^(\/[^\s?]*|[\w-]+(?=:\s))/.exec(text)?.[0] ?? '';
  const names =
    lines.length <= 8
      ? lines.map((line) => `${line.number}${startOf(line) && ` (${visible(startOf(line), 40)})`}`)
      : ranges.map((range) => [...new Set(range)].join('-'));
  const notes: string[] = [];
  while (names.length > 0) {
    const some = namesText(names.splice(0, rangesPerNote), rangesPerNote);
    notes.push(`${path}: skipped ${lines.length === 1 ? 'line' : 'lines'} ${some}: ${reason}.`);
  }
  return notes;
}

/** Cloudflare Pages applies such a rule, while Netlify and the hosts serve the file. */
function notesOnShadowed({ redirects }: SiteRules, hasPage: (path: string) => boolean): string[] {
  const paths = redirects
    .filter(({ from, status, force }) => {
      // A rewrite with a splat is meant for the paths that have no file.
      const path = redirectStatuses.includes(status) ? from.replace(/\*$/, '') : from;
      return !force && hasPage(path);
    })
    .map(({ from }) => visible(from, 40));
  if (paths.length === 0) return [];
  return [
    `_redirects: an existing file wins over the rule for ${namesText(paths, 8)}. To apply the rule, end its status with !, as in \`302!\`.`,
  ];
}

/** @param sources the paths of the files in `top` */
function addRules(draft: Draft, top: string, sources: string[]): string[] {
  const hasPage = (path: string): boolean =>
    [path, `${path}.html`, `${path}/index.html`]
      .flatMap((name) => [name, name.normalize('NFD')])
      .some((name) => fileAt(draft, posix.join(top, name)) !== null);
  const rules: SiteRules = { headers: [], redirects: [] };
  const notes: string[] = [];
  for (const path of sources) {
    const skipped = new Map<string, Line[]>();
    const skip: Skip = (line, reason) => void skipped.getOrInsert(reason, []).push(line);
    const lines = readLines(draft, path);
    if (/headers/i.test(posix.basename(path))) rules.headers = rules.headers.concat(parseHeaders(lines, skip));
    else rules.redirects = rules.redirects.concat(parseRedirects(lines, skip, hasPage));
    notes.push(...[...skipped].flatMap(([reason, some]) => notesOnSkipped(path, reason, some)));
  }
  notes.push(...notesOnShadowed(rules, hasPage));
  const entry = fileInMemory(posix.join(top, rulesFile), Buffer.from(JSON.stringify(rules)));
  if (entry.sizeBytes > rulesBytesMax)
    throw new ClusterError('release-invalid', `static: too many rules in ${namesText(sources)}`, {
      seen: `${rules.headers.length + rules.redirects.length} rules, ${entry.sizeBytes} bytes as JSON`,
      wanted: `at most ${rulesBytesMax} bytes`,
      next: 'combine similar rules with * or placeholders',
    });
  for (const path of [...sources, entry.path]) draft.entries.delete(path);
  addEntry(draft, entry);
  return notes;
}

/** Returns notes. The project's own file is checked before, because a release may lack it. */
function removeNetlifyFiles(draft: Draft, manifest: Manifest, isServed: (path: string) => boolean): string[] {
  const paths = [...draft.entries.values()]
    .filter(({ kind, path }) => kind !== 'directory' && isNetlifyConfig(path) && isServed(path))
    .map(({ path }) => path);
  const own = manifest.built?.output ? null : posix.join(startDirectory(manifest), netlifyFile);
  const notes = paths
    .filter((path) => path !== own && /\.(toml|txt)$/i.test(path) && fileAt(draft, path) !== null)
    .flatMap((path) => checkNetlifyFile(draft.root, path, manifest));
  for (const path of paths) draft.entries.delete(path);
  return notes;
}

/** The links must have their targets. Returns notes. Throws ClusterError 'release-invalid' or errno errors. */
export function convertRuleFiles(draft: Draft, manifest: Manifest): string[] {
  const inRelease = (path: string): string => posix.join(startDirectory(manifest), path);
  const served = servedDirectories(manifest).map(({ dir }) => inRelease(dir));
  if (served.length === 0) return [];
  const top = manifest.static && inRelease(manifest.static.dir);
  // Notepad adds the extension, and Explorer hides it.
  const found = [...draft.entries.values()]
    .filter(({ kind, path }) => kind !== 'directory' && isRuleSource(path.replace(/\.txt$/i, '')))
    .map(({ path }) => path);
  const sources = found.filter((path) => posix.dirname(path) === top).sort();
  const isServed = (path: string): boolean => served.some((dir) => dir === '.' || path.startsWith(`${dir}/`));
  const besideManifest = (top ? ['_headers', '_redirects'] : [])
    .filter((name) => !sources.some((path) => path.toLowerCase().includes(name)))
    .map(inRelease)
    .filter((path) => !isServed(path) && existsSync(join(draft.root, path)));
  const unused = [...found.filter((path) => isServed(path) && !sources.includes(path)), ...besideManifest];
  const names = namesText(unused.map((path) => visible(path)));
  return [
    ...removeNetlifyFiles(draft, manifest, isServed),
    ...(top && sources.length > 0 ? addRules(draft, top, sources) : []),
    ...(names ? [`Skipped ${names}: rules apply only at the top of the directory that \`static\` names.`] : []),
  ];
}
