/** Parses what Netlify's and Cloudflare Pages' `_headers` and `_redirects` have in common. Pure. */
import { orElse } from '../../base/files.ts';
import {
  type HeaderRule,
  isHeader,
  isPattern,
  isServersHeader,
  placeholders,
  type RedirectRule,
  redirectStatuses,
  rewriteStatuses,
} from '../../services/site-rules.ts';

export interface Line {
  /** From 1. */
  number: number;
  text: string;
  isIndented: boolean;
}

/** Receives each line that has no effect. The reason never quotes it, because it may have a secret. */
export type Skip = (line: Line, reason: string) => void;

const notUtf8 = 'save the file as UTF-8';

/** Leaves out comments, empty lines, and the invisible characters that pasting adds. */
export const linesOf = (content: string): Line[] =>
  content
    .replace(/[\u00ad\u200b\u200e\u200f\u2060\ufeff]/g, '')
    .replace(/\p{Zs}/gu, ' ')
    .split(/\r*\n|\r/)
    .map((text, at) => ({ number: at + 1, text: text.trim(), isIndented: /^\s/.test(text) }))
    .filter(({ text }) => text !== '' && !text.startsWith('#'));

const withoutComment = (text: string): string => text.replace(/\s#.*/, '').trim();
const decoded = (path: string): string => orElse(() => decodeURIComponent(path), path).normalize();

/** Returns the feature with which this line asks for a login. */
export function protectionIn({ text }: Line): 'Basic-Auth' | 'Role' | null {
  if (/^(\/\S*\s+)?["']?basic-auth\b/i.test(text)) return 'Basic-Auth';
  if (/^[\w-]+:\s/.test(text)) return null;
  // `role=:role` is a query parameter.
  return /\sroles?\s*=(?!:)/i.test(withoutComment(text)) ? 'Role' : null;
}

function faultOfPath(path: string): string | null {
  if (path.includes('\ufffd')) return notUtf8;
  if (/^(https?:)?\/\//i.test(path)) return 'rules cannot match a domain; write only the path, or use `redirect`';
  if (/[?#]/.test(path)) return 'rules cannot match a query or a fragment';
  if (isPattern(decoded(path)) && !/[\s\\]/.test(path)) return null;
  return 'write a path such as /news/:year/*, with at most one *';
}

export function parseHeaders(lines: Line[], skip: Skip): HeaderRule[] {
  const rules: HeaderRule[] = [];
  let pathFault: string | null = 'a path must come before its headers';
  for (const line of lines) {
    const [, written, value = ''] = /^([\w.-]+)\s*:(?!\/\/)\s*(.*)$/s.exec(line.text) ?? [];
    const name = written?.toLowerCase() ?? '';
    // A mistyped path also ends a block, or its headers would go to the path before it.
    if (name === '' && !line.text.startsWith('!') && (!line.isIndented || /^\S*[/*]/.test(line.text))) {
      const path = withoutComment(line.text);
      pathFault = faultOfPath(path);
      if (pathFault === null) rules.push({ from: decoded(path), headers: [] });
      else skip(line, pathFault);
    } else if (pathFault !== null) skip(line, pathFault);
    else if (line.text.startsWith('!')) skip(line, 'rules cannot remove a header');
    else if (!isHeader(name, value)) skip(line, 'write `Name: value`, in at most 8,000 ASCII characters');
    else if (isServersHeader(name)) skip(line, 'only the server can set this header');
    else rules.at(-1)?.headers.push([name, value]);
  }
  return rules;
}

/** Returns the reason if the line is not supported. */
function parseRedirect(text: string, hasPage: (path: string) => boolean): RedirectRule | string {
  const [from = '', to = '', ...options] = withoutComment(text).split(/\s+/);
  const fault = to.includes('\ufffd') ? notUtf8 : faultOfPath(from);
  if (fault !== null) return fault;
  if ([to, ...options].some((word) => /^[\w-]+=/.test(word)))
    return 'conditions and query parameters are not supported';
  const [, code, mark] = /^(\d{3})(!?)$/.exec(options.join(' ') || '301') ?? [];
  const status = Number(code);
  const isLocal = /^\/(?!\/)/.test(to);
  // A placeholder in the host would let a link choose where visitors go.
  const isUrl = /^(https?:)?\/\/[^/:?#]+(:\d+)?([/?#]|$)/i.test(to);
  if (code === undefined || !(isLocal || isUrl) || /[\\\p{Cs}]/u.test(to))
    return 'write a path, a target and a status, as in `/old /new 301`';
  if (![...redirectStatuses, ...rewriteStatuses].includes(status)) return 'this status is not supported';
  if (rewriteStatuses.includes(status) && !isLocal) return 'a rewrite must stay within the site';
  const path = to.replace(/[?#].*/, '');
  const known = [...(from.match(placeholders) ?? []), ...(from.includes('*') ? [':splat'] : [])];
  if (path.match(/(?<=\/):[A-Za-z]\w*/g)?.some((name) => !known.includes(name)))
    return 'the target has a placeholder that the path lacks';
  if (status === 200 && (path.startsWith('/.netlify/') || (!path.includes(':') && !hasPage(decoded(path)))))
    return 'the target is not a file of the site';
  return { from: decoded(from), to: to.replace(/[^!-~]+/g, encodeURIComponent), status, force: mark === '!' };
}

export function parseRedirects(lines: Line[], skip: Skip, hasPage: (path: string) => boolean): RedirectRule[] {
  return lines.flatMap((line) => {
    const rule = parseRedirect(line.text, hasPage);
    if (typeof rule !== 'string') return rule;
    skip(line, rule);
    return [];
  });
}
