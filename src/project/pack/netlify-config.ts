/** Hosts apply nothing from netlify.toml. This names the rules that a site loses, and refuses one that loses its login. */
import { statSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { isRecord } from '../../base/strict-fields.ts';
import { readUserText } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import type { Manifest } from '../manifest/manifest.ts';
import { findRepository, pathBelow } from '../manifest/project.ts';
import { allEntries, parseToml, readToml, type Table, textAt } from '../manifest/toml.ts';
import { linesOf } from './rule-syntax.ts';

export const netlifyFile = 'netlify.toml';

const ruleKinds = [
  { key: 'redirects', pathKey: 'from', remedy: 'Move them to _redirects.' },
  { key: 'headers', pathKey: 'for', remedy: 'Move them to _headers.' },
  { key: 'edge_functions', pathKey: 'path', remedy: 'If one asks for a login, use `access`.' },
];

/** Rules may also stand under a context, such as `context.production`. */
const rulesOf = (table: Table, kind: string): unknown[] =>
  allEntries(table)
    .flatMap(([key, value]) => (key.toLowerCase() === kind ? value : []))
    .filter(isRecord);

function protectionIn(table: Table): string | undefined {
  const hasKey = (value: unknown, name: RegExp): boolean => allEntries(value).some(([key]) => name.test(key.trim()));
  if (hasKey(table, /^basic-auth$/i)) return 'Basic-Auth';
  // Elsewhere, `role` is a query parameter or a variable.
  return hasKey(rulesOf(table, 'conditions'), /^roles?$/i) ? 'Role' : undefined;
}

/** A typing error must not publish the pages. */
function protectionInMalformed(content: string): string | undefined {
  const lines = linesOf(content);
  if (lines.some(({ text }) => /basic.auth/i.test(text))) return 'Basic-Auth';
  return lines.some(({ text }) => /\broles?\W*[=:]/i.test(text)) ? 'Role' : undefined;
}

function notesOnRules(name: string, table: Table): string[] {
  return ruleKinds.flatMap(({ key, pathKey, remedy }) => {
    // A redirect has `headers` too, which are no rule. Values and targets may be secret.
    const paths = rulesOf(table, key).flatMap((rule) => textAt(rule, pathKey) ?? textAt(rule, 'pattern') ?? []);
    const names = namesText(
      [...new Set(paths)].map((path) => visible(path.replace(/\?.*/s, ''), 40)),
      8,
    );
    return paths.length === 0 ? [] : `${name}: hosts do not apply its ${key} for ${names}. ${remedy}`;
  });
}

/** Returns notes. The file need not exist. Throws ClusterError 'release-invalid' or errno errors. */
export function checkNetlifyFile(dir: string, path: string, manifest: Manifest): string[] {
  const file = join(dir, path);
  if (manifest.static === undefined || !statSync(file, { throwIfNoEntry: false })?.isFile()) return [];
  const name = visible(path, 200);
  const content = readUserText(file);
  const table = parseToml(content);
  const notes = table
    ? notesOnRules(name, table)
    : [`${name} is not valid TOML, and hosts apply none of its rules. Move them to _headers and _redirects.`];
  const protection = table ? protectionIn(table) : protectionInMalformed(content);
  if (protection === undefined) return notes;
  if (manifest.access === undefined)
    throw new ClusterError('release-invalid', `static: ${name} uses ${protection}`, {
      seen: 'hosts do not apply that rule, so the protected pages would be public',
      next: 'protect the site with `access` in the manifest, or remove the private pages and that rule',
    });
  return [`${name}: hosts do not apply ${protection}. Everyone whom \`access\` admits can read those pages.`, ...notes];
}

/** Returns the paths, from the project, of the files above it that publish a part of it. */
export function findNetlifyFilesAbove(project: string): string[] {
  const top = findRepository(project) ?? dirname(project);
  const paths: string[] = [];
  for (let dir = project; dir !== top;) {
    dir = dirname(dir);
    const table = readToml(dir, netlifyFile);
    const published = join(dir, textAt(table, 'build.base') ?? '', textAt(table, 'build.publish') ?? '');
    if (pathBelow(project, published) !== null) paths.push(relative(project, join(dir, netlifyFile)));
  }
  return paths;
}
