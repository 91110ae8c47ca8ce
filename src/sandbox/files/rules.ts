/** Matches requests against the rules of a release (services/site-rules.ts). */
import { lstatSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { orElse } from '../../base/files.ts';
import { isWithin } from '../../base/paths.ts';
import {
  isHeader,
  isPattern,
  isServersHeader,
  placeholders,
  type RedirectRule,
  redirectStatuses,
  rewriteStatuses,
  rulesBytesMax,
  rulesFile,
  type SiteRules,
} from '../../services/site-rules.ts';
import { decodePath, encodePath } from './find.ts';

export type CustomHeaders = Record<string, string | string[]>;

/** All paths are decoded. */
export interface Rules {
  headersFor(path: string): CustomHeaders;
  /** Returns the first rule that applies, with the values of its placeholders in `to`. */
  redirectFor(path: string, hasFile: boolean): RedirectRule | null;
}

/** Browsers reject or misread a list of these, so a later path's value replaces an earlier one. */
const singleValued =
  /^(access-control-allow-origin|cache-control|content-(type|disposition)|cross-origin-.*|expires|strict-transport-security|x-frame-options)$/;

/** The matcher returns the values by placeholder, or null. A final slash makes no difference. */
function matcherOf(pattern: string): (path: string) => Map<string, string> | null {
  // Text and wildcards alternate.
  const parts = pattern.replace(/\/$/, '').split(/(\/\*$|\*|(?<=\/):[A-Za-z]\w*)/);
  const names = parts.filter((_, at) => at % 2 === 1).map((part) => (part.endsWith('*') ? 'splat' : part.slice(1)));
  const sourceOf = (part: string, at: number): string =>
    at % 2 === 0 ? part.replace(/[^\w/]/g, '\\$&') : ({ '/*': '(?:/(.*))?', '*': '(.*)' }[part] ?? '([^/]+)');
  const [start = ''] = parts;
  let expression: RegExp | undefined;
  return (path) => {
    if (!path.startsWith(start)) return null;
    expression ??= new RegExp(`^${parts.map(sourceOf).join('')}/?$`, 's');
    const values = expression.exec(path);
    return values && new Map(names.map((name, at) => [name, values[at + 1] ?? '']));
  };
}

/** One server has the assets of all services, so it does not rely on the checks of packing. */
const isValid = ({ headers, redirects }: SiteRules): boolean =>
  [...headers, ...redirects].every(({ from }) => isPattern(from)) &&
  headers.every((rule) => rule.headers.every(([name, value]) => isHeader(name, value) && !isServersHeader(name))) &&
  redirects.every(
    ({ to, status }) => to.match(/^[!-~]+$/) && [...redirectStatuses, ...rewriteStatuses].includes(status),
  );

function compile(rules: SiteRules): Rules {
  const blocks = rules.headers.map(({ from, headers }) => ({ headers, match: matcherOf(from) }));
  const redirects = rules.redirects.map((rule) => ({ rule, match: matcherOf(rule.from) }));
  const forced = redirects.filter(({ rule }) => rule.force);
  return {
    headersFor(asked) {
      const path = asked.normalize();
      const values = new Map<string, Set<string>>();
      for (const { headers } of blocks.filter(({ match }) => match(path))) {
        for (const [name] of headers) if (singleValued.test(name)) values.delete(name);
        for (const [name, value] of headers) values.getOrInsert(name, new Set()).add(value);
      }
      return Object.fromEntries(
        [...values].map(([name, [...all]]) => [name, name === 'set-cookie' ? all : all.join(', ')]),
      );
    },
    redirectFor(asked, hasFile) {
      const path = asked.normalize();
      for (const { rule, match } of hasFile ? forced : redirects) {
        const values = match(path);
        if (values === null) continue;
        const filled = rule.to.replace(placeholders, (text, name) =>
          values.has(name) ? encodePath(values.get(name) ?? '') : text,
        );
        const isLocal = /^\/(?!\/)/.test(rule.to);
        // Two slashes would lead to a host that the request chooses.
        const to = isLocal ? filled.replace(/^\/+/, '/') : filled;
        // `/a /a/ 301!` also matches its own target.
        const loops = isLocal && redirectStatuses.includes(rule.status) && decodePath(to.replace(/#.*/, '')) === path;
        if (!loops) return { ...rule, to };
      }
      return null;
    },
  };
}

/** A rule may be written with or without the base path. With it, a redirect may also lead out of the site. */
function withBase({ headers, redirects }: SiteRules, base: string): SiteRules {
  const inSite = (to: string): string =>
    /^\/(?!\/)/.test(to) && !isWithin(to.replace(/[?#].*/, ''), base) ? base + to : to;
  return {
    headers: headers.flatMap((rule) => {
      const moved = { ...rule, from: base + rule.from };
      return isWithin(rule.from, base) ? [rule, moved] : [moved];
    }),
    redirects: redirects.flatMap((rule) => {
      const moved = { ...rule, from: base + rule.from, to: inSite(rule.to) };
      const to = redirectStatuses.includes(rule.status) ? rule.to : moved.to;
      return isWithin(rule.from, base) ? [{ ...rule, to }, moved] : [moved];
    }),
  };
}

/**
 * Returns null if the directory has no rules. Throws an Error if they are damaged.
 * @param base the URL path of the directory, such as /docs
 */
export function readRules(dir: string, base = ''): Rules | null {
  const file = join(dir, rulesFile);
  const stats = lstatSync(file, { throwIfNoEntry: false });
  if (stats === undefined) return null;
  const text = stats.isFile() && stats.size <= rulesBytesMax ? readFileSync(file, 'utf8') : '';
  const rules = orElse(() => JSON.parse(text), null);
  if (orElse(() => isValid(rules), false)) return compile(base === '' ? rules : withBase(rules, base));
  throw new Error(`${file} is damaged. Remove it if the project has it, and deploy again`);
}
