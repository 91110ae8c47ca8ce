/** Decides whether the prefix of a route stands for a site's whole directory, or for that path inside it. */
import { existsSync, readFileSync } from 'node:fs';
import { isWithin } from '../../base/paths.ts';
import { decodePath, findFile } from './find.ts';
import { readRules } from './rules.ts';

const pageBytesMax = 2 << 20;
const linksMax = 200;
const index = '/index.html';

const hasPage = (root: string, path: string): boolean =>
  ['', '.html', index].some((ending) => findFile([root], path.replace(/\/$/, '') + ending) !== null);

/** Returns the absolute paths that a page links to or loads. */
function linksOf(root: string, page: string): string[] {
  const file = findFile([root], page);
  if (file === null || file.sizeBytes > pageBytesMax) return [];
  const links = readFileSync(file.path, 'utf8').matchAll(/\b(?:href|src)=["']?([^\s"'>#]+)/gi);
  return [...links].flatMap(([, target = '']) => decodePath(target) ?? []);
}

/** Whether the site has a file, a directory, a rule or a page of its own for the prefix. */
function usesPrefix(root: string, prefix: string, fallback: string): boolean {
  if (existsSync(root + prefix) || hasPage(root, prefix)) return true;
  const rule = readRules(root)?.redirectFor(prefix, false);
  if (rule && isWithin(rule.from, prefix) && rule.to !== index) return true;
  return fallback !== index && hasPage(root, index);
}

/**
 * The answer holds for the whole site. A choice for each file would publish /admin as /blog/admin, around `access`.
 * Throws errno errors.
 */
export function isBasePath(root: string, prefix: string, fallback = index): boolean {
  if (!usesPrefix(root, prefix, fallback)) return true;
  // Docusaurus has a directory `blog` even if it is built for /blog/, so the links of the top pages decide.
  const all = new Set([index, '/404.html', fallback].flatMap((page) => linksOf(root, page)));
  const links = [...all].filter((path) => isWithin(path, prefix)).slice(0, linksMax);
  const atTop = links.filter((path) => hasPage(root, path.slice(prefix.length)));
  const inside = links.filter((path) => hasPage(root, path));
  return atTop.length > inside.length;
}
