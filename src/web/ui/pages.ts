/**
 * The static frame of the page: the HTML documents around the sections, which are readable without JavaScript, and the
 * script and style sheet that scripts/build.js builds from in-browser/ into the release.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { documentOf, html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import { chartStyle } from '../../client/timeline/chart.ts';

/** The Content-Security-Policy: scripts, styles and requests are limited to this server, and framing is forbidden. */
export const policy =
  "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

const page = (title: string, body: Tree): string =>
  documentOf(html`<html lang="en"><head><meta charset="utf-8" /><meta name="viewport" content="width=device-width, initial-scale=1" /><title>${title}</title><link rel="icon" href="data:," /><link rel="stylesheet" href="/app.css" /><script src="/app.js" defer></script></head>
<body>${body}</body></html>`);

export const loginPage = (message: string): string =>
  page(
    'claudecluster: log in',
    html`<main><h1>claudecluster</h1><p>${message || 'Run `claudecluster ui` to get a login link. Each link works once.'}</p><form id="login" method="post" action="/login"><label>Code <input id="code" name="code" autocomplete="off" /></label> <button>Log in</button></form></main>`,
  );

export const overview = (
  cluster: string,
  { who, mayLeave = false }: { who: string; mayLeave?: boolean },
  parts: Record<'deployments' | 'services' | 'now' | 'update' | 'story' | 'history' | 'releases', () => Tree>,
): string =>
  page(
    `claudecluster ${cluster}`,
    html`<header><h1>${cluster}</h1><p>User: ${who}</p>${mayLeave ? html`<form method="post" action="/logout"><button>Log out</button></form>` : null}<p id="stale" class="stale" role="alert" hidden>No data received for 15 seconds. This page may be out of date.</p></header>
<main><h2>Services</h2><section id="deployments">${parts.deployments()}</section><section id="services">${parts.services()}</section><h2>Status</h2><section id="now">${parts.now()}</section><h2>Update</h2><section id="update">${parts.update()}</section><section id="story">${parts.story()}</section><h2>History</h2><section id="history">${parts.history()}</section><h2>Releases</h2><section id="releases">${parts.releases()}</section></main>`,
  );

export const onePage = (title: string, body: Tree): string =>
  page(title, html`<main><p><a href="/">Back</a></p><h1>${title}</h1><section>${body}</section></main>`);

/** Defined by scripts/build.js in the bundle only. */
declare const CLAUDECLUSTER_BUNDLED: boolean | undefined;

export interface Asset {
  type: string;
  text: string;
}

const read = (name: string): string => {
  // Tests run from source and use the assets in dist/.
  const dir =
    typeof CLAUDECLUSTER_BUNDLED !== 'undefined'
      ? join(__dirname, 'page')
      : fileURLToPath(new URL('../../../dist/page', import.meta.url));
  return readFileSync(join(dir, name), 'utf8');
};

/** Returns null for an unknown path. Throws if the file is missing from the release. */
export function assetAt(path: string): Asset | null {
  if (path === '/app.css') return { type: 'text/css', text: `${read('page.css')}${chartStyle}` };
  return path === '/app.js' ? { type: 'text/javascript', text: read('page.js') } : null;
}
