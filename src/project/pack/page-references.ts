/**
 * Follows the addresses in a site's pages, and in the styles and scripts that those load. It reads patterns, not syntax,
 * so it misses an address that a script composes.
 */
import { readlinkSync, statSync } from 'node:fs';
import { join, posix } from 'node:path';
import { orElse } from '../../base/files.ts';
import { decodeText } from '../../base/user-text.ts';
import { isRuleSource } from '../../services/site-rules.ts';
import type { Manifest } from '../manifest/manifest.ts';
import { readStart } from '../manifest/project.ts';
import { type Draft, isFile } from './draft.ts';
import { isBelow, isPublic, pathFrom } from './served-files.ts';

type SiteManifest = Manifest & Required<Pick<Manifest, 'static'>>;

const textBytesMax = 8 * 1024 ** 2;
const origin = 'http://site.invalid';

const isPage = (path: string): boolean => /\.x?html?$/i.test(path);
const isScript = (path: string): boolean => /\.[cm]?js$/i.test(path);
const groupsOf = (text: string, pattern: RegExp): string[] =>
  Array.from(text.matchAll(pattern), (match) => match.slice(1).join(''));

/** Strings and `url()`. A comment that begins its line is skipped; elsewhere `//` may be part of an address. */
function addressesInCode(code: string): string[] {
  const text = code.replace(/^[ \t]*(?:\/\/.*|\/\*[\s\S]*?(?:\*\/|$(?![\s\S])))/gm, '');
  return [/"([^"\n]{1,500})(?=")/g, /'([^'\n]{1,500})(?=')/g, /`([^`\n]{1,500})(?=`)/g, /url\(([^"')]{1,500})\)/gi]
    .flatMap((pattern) => groupsOf(text, pattern))
    .map((address) => address.replaceAll('\\/', '/'));
}

const attribute = /\s([\w:-]+)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s"'>]+))/g;

function addressesInAttribute(name: string, value: string): string[] {
  if (/srcset$/.test(name)) return value.split(',').map((one) => one.trim().replace(/\s.*/s, ''));
  if (name === 'style' || name.startsWith('on')) return addressesInCode(value);
  if (name === 'content') return [value.replace(/^\d+\s*;\s*url=/i, '')];
  return /(href|src|poster|action|background|^data)$|^data-|^hx-/.test(name) ? [value] : [];
}

/** The text of a page may name a file without loading it, so only tags, scripts and styles count. */
function addressesInMarkup(markup: string): string[] {
  const text = markup.replace(/<!--[\s\S]*?(?:-->|$)/g, '');
  const code = groupsOf(text, /<(?:script|style)\b[^<>]*>([\s\S]*?)(?:<\/(?:script|style)|$)/gi);
  const attributes = groupsOf(text, /<[a-z]((?:"[^"<]*"|'[^'<]*'|[^<>"'])*)>/gi).flatMap((tag) => [
    ...tag.matchAll(attribute),
  ]);
  return [
    ...code.flatMap(addressesInCode),
    ...attributes.flatMap(([, name = '', ...value]) =>
      addressesInAttribute(name.toLowerCase(), value.join('').replaceAll('&amp;', '&')),
    ),
  ];
}

/** Returns the addresses in a file of the site, as URLs. */
function readAddresses(file: string, name: string): URL[] {
  const read = (): string => decodeText(readStart(file, Math.min(statSync(file).size, textBytesMax)));
  const own = `${origin}/${name.split('/').map(encodeURIComponent).join('/')}`;
  const resolve = (addresses: string[], base: string): URL[] =>
    addresses.flatMap((address) => URL.parse(address.trim(), base) ?? []);
  if (isPage(name) || /\.svg$/i.test(name)) {
    const text = read();
    const [base = ''] = groupsOf(text, /<base\s[^<>]*?href\s*=\s*["']?([^\s"'>]+)/gi);
    return resolve(addressesInMarkup(text), URL.parse(base, own)?.href ?? own);
  }
  if (isRuleSource(name)) return resolve(groupsOf(read(), /^[ \t]*\/\S*[ \t]+(\S+)/gm), origin);
  if (!isScript(name) && !/\.(css|webmanifest)$|(^|\/)manifest\.json$/i.test(name)) return [];
  const addresses = addressesInCode(read());
  // A script imports relative to itself, and fetches relative to its page, which is usually at the top.
  return [...resolve(addresses, own), ...(isScript(name) ? resolve(addresses, origin) : [])];
}

/** Returns the files that may answer a URL, in the order in which the file server tries them. */
function filesFor({ static: { dir }, domain = [], redirect = [], internal }: SiteManifest, url: URL): string[] {
  if (url.origin !== origin && ![...domain, ...redirect].includes(url.hostname)) return [];
  const path = orElse(() => decodeURIComponent(url.pathname), url.pathname);
  // Another service may route a prefix to an internal site.
  const paths = internal ? [path, path.replace(/^\/[^/]+/, '')] : [path];
  return paths.flatMap((one) => [one, `${one}.html`, `${one}/index.html`]).map((one) => posix.join(dir, `./${one}`));
}

/**
 * Returns those of the `missing` files that the site refers to, each with the first file that does. Throws errno errors.
 * @param missing paths of files in the project that the draft lacks
 */
export function findReferences(
  { root, entries }: Draft,
  manifest: SiteManifest,
  missing: Set<string>,
): Map<string, string> {
  const { dir, fallback } = manifest.static;
  const referrers = new Map<string, string>();
  const inSite = [...entries.values()].filter(({ path }) => isBelow(dir, path) && isPublic(pathFrom(dir, path)));
  const files = new Set(inSite.filter(isFile).map(({ path }) => path));
  // The loop below also visits what is added meanwhile.
  const reached = new Set([...files].filter((path) => isPage(path) || isRuleSource(path)));
  const refer = (referrer: string, candidates: string[]): void => {
    const path = candidates
      .flatMap((one) => [one, one.normalize('NFD')])
      .find((one) => files.has(one) || missing.has(one));
    if (path === undefined) return;
    if (missing.has(path) && !referrers.has(path)) referrers.set(path, referrer);
    reached.add(path);
  };

  const { health, smoke } = manifest;
  const pages = [
    '/',
    '/404.html',
    `/${fallback ?? ''}`,
    ...(smoke || []),
    ...(health.kind === 'http' ? [health.path] : []),
  ];
  for (const page of pages) refer('`static`', filesFor(manifest, new URL(origin + page)));
  for (const { path } of inSite.filter(({ kind }) => kind === 'link')) {
    const target = posix.join(posix.dirname(path), readlinkSync(join(root, path)), '.');
    for (const one of missing) if (isBelow(target, one)) refer(path, [one]);
  }
  for (const path of reached) {
    // A missing file may be a link to nothing.
    const urls = orElse(() => readAddresses(join(root, path), pathFrom(dir, path)), []);
    for (const url of urls) refer(path, filesFor(manifest, url));
  }
  return referrers;
}
