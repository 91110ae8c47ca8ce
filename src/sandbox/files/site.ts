/** Chooses the answers of a static site. */
import { realpathSync, statSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { relative, resolve } from 'node:path';
import { orElse } from '../../base/files.ts';
import { isWithin } from '../../base/paths.ts';
import { routeHeader } from '../../release/parts.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { type RedirectRule, redirectStatuses } from '../../services/site-rules.ts';
import { isBasePath } from './base-path.ts';
import { decodePath, encodePath, findFile, isHidden, type PublicFile } from './find.ts';
import { mediaTypeOf, unknownType } from './names.ts';
import type { Answer, Resolver } from './respond.ts';
import { readRules } from './rules.ts';

const prefixesMax = 64;

/** A route may have a dot, as in /users/j.doe, so the extension alone does not decide. */
function asksForPage(path: string, { headers }: IncomingMessage): boolean {
  const { accept = '*/*', 'sec-fetch-dest': destination = 'empty' } = headers;
  if (/\.([cm]?js|css|wasm|map)$/i.test(path) || !/^(document|i?frame|empty)$/.test(String(destination))) return false;
  if (accept.includes('text/html')) return true;
  const type = mediaTypeOf(path);
  return accept === '*/*' && (type === unknownType || type.startsWith('text/html'));
}

const isRoute = (path: string, request: IncomingMessage): boolean =>
  asksForPage(path, request) && !isHidden(path) && !path.startsWith('/.well-known/');

/** A visitor's request has the proxy's header, or comes from another address. */
const isHealthCheck = ({ headers, socket }: IncomingMessage): boolean =>
  headers['user-agent'] === 'claudecluster' &&
  headers['x-forwarded-for'] === undefined &&
  /^(::ffff:)?127\.|^::1$/.test(socket.remoteAddress ?? '');

/** Passes the query on, unless the target has its own. */
function redirectTo(target: string, status: number, { url = '' }: IncomingMessage): Answer {
  const query = /^[^#]*\?/.test(target) ? '' : (/\?.*/.exec(url)?.[0] ?? '');
  return { status, headers: { location: target.replace(/(?=#)|$/, () => query) } };
}

/** Serves `dir` below `start`. Throws an Error that says what to correct if the directory or the fallback is unusable. */
export function createSiteResolver(start: string, dir: string, fallback?: string): Resolver {
  const root = resolve(realpathSync(start), dir);
  const shown = relative(realpathSync(start), root) || '.';
  const next = "Set `static` to the directory that has the site's files, and deploy again";
  if (!orElse(() => statSync(root).isDirectory(), false))
    throw new Error(`the release has no directory ${shown}. ${next}`);
  if (realpathSync(root) !== root) throw new Error(`${shown} is a link, or lies behind one. ${next}`);
  if (fallback !== undefined && findFile([root], fallback) === null)
    throw new Error(
      `the release has no public file ${shown}${fallback}. Correct \`static.fallback\`, and deploy again`,
    );

  const atTop = resolverAt('', root, fallback);
  const byPrefix = new Map<string, Resolver>();
  return (path, request) => {
    const prefix = String(request.headers[routeHeader] ?? '');
    if (!specPatterns.pathPrefix.test(prefix) || !isWithin(path, prefix)) return atTop(path, request);
    let resolver = byPrefix.get(prefix);
    if (resolver === undefined) {
      resolver = isBasePath(root, prefix, fallback) ? resolverAt(prefix, root, fallback) : atTop;
      if (byPrefix.size >= prefixesMax) byPrefix.clear();
      byPrefix.set(prefix, resolver);
    }
    return resolver(path, request);
  };
}

/** @param base the URL path of `root`, such as /docs, or '' */
function resolverAt(base: string, root: string, fallback: string | undefined): Resolver {
  const find = (path: string): PublicFile | null => {
    const file = path.startsWith(`${base}/`) ? findFile([root], path.slice(base.length)) : null;
    return file && { ...file, name: base + file.name };
  };
  const rules = readRules(root, base);
  const defaultHealthPath = (fallback ?? '/').replace(/\/index\.html$/, '/');

  const findPage = (path: string): PublicFile | null =>
    path.endsWith('/') ? find(`${path}index.html`) : (find(path) ?? find(`${path}.html`));
  /** The page that has this path with or without a final slash. */
  const findTwin = (path: string): PublicFile | null =>
    find(path.endsWith('/') ? `${path.slice(0, -1)}.html` : `${path}/index.html`);
  const notFound: Resolver = (path, request) => ({
    status: 404,
    file: asksForPage(path, request) ? find(`${base}/404.html`) : null,
  });

  const withoutRules: Resolver = (path, request) => {
    const file = findPage(path);
    if (file !== null) return { status: 200, file };
    if (findTwin(path) !== null)
      return redirectTo(encodePath(path.endsWith('/') ? path.slice(0, -1) : `${path}/`), 301, request);
    const page = fallback !== undefined && isRoute(path, request) ? find(base + fallback) : null;
    return page === null ? notFound(path, request) : { status: 200, file: page };
  };

  const apply = ({ from, to, status }: RedirectRule, path: string, request: IncomingMessage): Answer => {
    if (redirectStatuses.includes(status)) return redirectTo(to, status, request);
    const target = decodePath(to.replace(/#.*/, ''));
    const file = target === null ? null : (findPage(target) ?? findTwin(target));
    if (status !== 200) return { status, file };
    // `/* /index.html 200` is a fallback, so a missing script must not get that page.
    const isFallback = from.endsWith('*') && file?.name.endsWith('.html');
    return file === null || (isFallback && !isRoute(path, request)) ? notFound(path, request) : { status, file };
  };

  return (path, request) => {
    if (rules === null || (path === defaultHealthPath && isHealthCheck(request))) return withoutRules(path, request);
    const file = findPage(path) ?? findTwin(path);
    // A rule that blocks /a.html also blocks /a.
    const ofFile = file && rules.redirectFor(file.name, true);
    const rule = rules.redirectFor(path, file !== null) ?? (ofFile && ofFile.status >= 400 ? ofFile : null);
    return { ...(rule ? apply(rule, path, request) : withoutRules(path, request)), custom: rules.headersFor(path) };
  };
}
