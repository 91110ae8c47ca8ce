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
import type { Parts } from './elements.ts';
import { withCode } from './with-code.ts';

/** The Content-Security-Policy: scripts, styles and requests are limited to this server, and framing is forbidden. */
export const policy =
  "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

const page = (title: string, body: Tree): string =>
  documentOf(
    withCode(html`<html lang="en"><head><meta charset="utf-8" /><meta name="viewport" content="width=device-width, initial-scale=1" /><title>${title}</title><link rel="icon" href="data:," /><link rel="stylesheet" href="/app.css" /><script src="/app.js" defer></script></head>
<body>${body}</body></html>`),
  );

export const loginPage = (message: string): string =>
  page(
    'claudecluster: log in',
    html`<main><div class="card question"><h1>claudecluster</h1><p>${message || 'Run `claudecluster ui` to get a login link. Each link works once.'}</p><form id="login" class="actions" method="post" action="/login"><label>Code <input id="code" name="code" autocomplete="off" /></label> <button class="primary">Log in</button></form></div></main>`,
  );

export interface Frame {
  title: string;
  /** The entry of the navigation that the page belongs to. */
  under: 'Services' | 'Cluster';
  /** The identity of the user, such as "operator/ann". */
  who: string;
  mayLeave: boolean;
  /** The cluster's name, or '' if it did not answer. A page that has it follows the event stream. */
  liveIn?: string;
}

export function framedPage({ title, under, who, mayLeave, liveIn }: Frame, parts: Parts): string {
  const links = Object.entries({ Services: '/', Cluster: '/cluster' }).map(
    ([name, path]) => html`<a href="${path}" aria-current="${name === under ? 'true' : null}">${name}</a>`,
  );
  const [name, role] = who.split('/').reverse();
  const stale = html`<p id="stale" class="notice bad outdated" role="alert" hidden>No data received for 15 seconds. This page may be out of date.</p>`;
  return page(
    `${title} · ${liveIn || 'claudecluster'}`,
    html`<header><div><span class="brand">claudecluster</span><nav>${links}</nav>
      <p class="user"><span>${name}</span><small>${[role, liveIn].filter(Boolean).join(' in ')}</small></p>
      ${mayLeave && html`<form method="post" action="/logout"><button>Log out</button></form>`}</div></header>
    <main>${liveIn !== undefined && stale}${Object.entries(parts).map(([id, part]) => html`<section id="${id}">${part()}</section>`)}</main>`,
  );
}

export const errorPage = (title: string, body: Tree): string =>
  page(
    title,
    html`<main><div class="card question"><h1>${title}</h1>${body}<p><a href="/">Back to the services</a></p></div></main>`,
  );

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
  if (path === '/app.css') return { type: 'text/css', text: `${chartStyle}${read('page.css')}` };
  return path === '/app.js' ? { type: 'text/javascript', text: read('page.js') } : null;
}
