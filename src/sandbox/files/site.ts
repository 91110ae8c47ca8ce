/** Chooses the answers of a static site. */
import { realpathSync, statSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { relative, resolve } from 'node:path';
import { orElse } from '../../base/files.ts';
import { encodePath, findFile, isHidden, type PublicFile } from './find.ts';
import { mediaTypeOf, unknownType } from './names.ts';
import type { Resolver } from './respond.ts';

/** A route may have a dot, as in /users/j.doe, so the extension alone does not decide. */
function asksForPage(path: string, { headers }: IncomingMessage): boolean {
  const { accept = '*/*', 'sec-fetch-dest': destination = 'empty' } = headers;
  if (/\.([cm]?js|css|wasm|map)$/i.test(path) || !/^(document|i?frame|empty)$/.test(String(destination))) return false;
  if (accept.includes('text/html')) return true;
  const type = mediaTypeOf(path);
  return accept === '*/*' && (type === unknownType || type.startsWith('text/html'));
}

/** Serves `dir` below `start`. Throws an Error that says what to correct if the directory or the fallback is unusable. */
export function createSiteResolver(start: string, dir: string, fallback?: string): Resolver {
  const root = resolve(realpathSync(start), dir);
  const shown = relative(realpathSync(start), root) || '.';
  const next = "Set `static` to the directory that has the site's files, and deploy again";
  if (!orElse(() => statSync(root).isDirectory(), false))
    throw new Error(`the release has no directory ${shown}. ${next}`);
  if (realpathSync(root) !== root) throw new Error(`${shown} is a link, or lies behind one. ${next}`);
  const find = (name: string): PublicFile | null => findFile([root], name);
  if (fallback !== undefined && find(fallback) === null)
    throw new Error(
      `the release has no public file ${shown}${fallback}. Correct \`static.fallback\`, and deploy again`,
    );

  return (path, request) => {
    const isDirectory = path.endsWith('/');
    const file = isDirectory ? find(`${path}index.html`) : (find(path) ?? find(`${path}.html`));
    if (file !== null) return { status: 200, file };
    if (!isDirectory && find(`${path}/index.html`) !== null) {
      const query = /\?.*/.exec(request.url ?? '')?.[0] ?? '';
      return { status: 301, headers: { location: `${encodePath(path)}/${query}` } };
    }
    if (!asksForPage(path, request)) return { status: 404 };
    const isRoute = fallback !== undefined && !isHidden(path) && !path.startsWith('/.well-known/');
    const page = isRoute ? find(fallback) : null;
    return page === null ? { status: 404, file: find('/404.html') } : { status: 200, file: page };
  };
}
