/** The building blocks of all pages. Those with a `data-` attribute come to life in in-browser/components.ts. */
import { formatDuration } from '../../client/duration.ts';
import { html } from '../../client/render/html.ts';
import type { Style } from '../../client/render/text.ts';
import type { Tree } from '../../client/render/tree.ts';
import { type Condition, describeCondition, type Severity } from '../../ports/conditions.ts';

/** What a user may do on the page. A read-only user has none. */
export interface Access {
  /** The CSRF token that every change requires. */
  token: string;
  isOperator: boolean;
  /** The page runs in `claudecluster ui`. A voter's page starts nothing and reads no logs. */
  isLocal: boolean;
}

/** The sections of a page by their id, in order. Each is sent again when it changes. */
export type Parts = Record<string, () => Tree>;

export type Tone = 'good' | 'bad' | 'warn' | 'busy' | 'idle';

export const badge = (tone: Tone, text: string): Tree => html`<span class="badge ${tone}">${text}</span>`;

/** A sign accompanies each colour. */
export function marked(text: string, style: Style): Tree {
  if (style === 'good') return html`<span class="good">✓ ${text}</span>`;
  return style === 'bad' ? html`<span class="bad">✗ ${text}</span>` : text;
}

/** A line of secondary text, or null without text. */
export const aside = (text: Tree | undefined): Tree => (text ? html`<small>${text}</small>` : null);

/** A step that is only a command has no backticks. */
export const nextStep = (text: string): Tree =>
  /^claudecluster [^`]*$/.test(text) ? html`<code>${text}</code>` : text;

export const notice = (tone: Tone, text: Tree): Tree => html`<p class="notice ${tone}">${text}</p>`;

const conditionTones: Record<Severity, Tone> = { critical: 'bad', warning: 'warn', info: 'idle' };

export const conditionNotice = (one: Condition): Tree =>
  notice(
    conditionTones[one.severity],
    html`<strong>${one.code}</strong> ${describeCondition(one)}. Next: ${nextStep(one.next)}`,
  );

/** Returns null without a body. */
export const card = (title: string, body: Tree, beside: Tree = null): Tree =>
  body && html`<div class="card"><div class="heading"><h2>${title}</h2>${beside}</div>${body}</div>`;

export const folded = (summary: string, body: Tree): Tree =>
  body && html`<details><summary>${summary}</summary>${body}</details>`;

export const facts = (all: readonly (readonly [name: string, value: Tree, remark?: Tree])[]): Tree =>
  html`<dl class="facts">${all.map(([name, value, remark]) => html`<div><dt>${name}</dt><dd>${value}${aside(remark)}</dd></div>`)}</dl>`;

export const table = (heads: readonly string[], rows: readonly Tree[]): Tree =>
  html`<div class="scroll" tabindex="0"><table><thead><tr>${heads.map((head) => html`<th scope="col">${head}</th>`)}</tr></thead><tbody>${rows}</tbody></table></div>`;

/** The cells of each column by its heading. */
export type Columns<Row> = Record<string, (row: Row) => Tree | undefined>;

/** The first column heads the rows, and a column without any content is left out. Returns null without rows. */
export function tableOf<Row>(rows: readonly Row[], columns: Columns<Row>): Tree {
  const [first, ...others] = Object.entries(columns)
    .map(([head, cellOf]) => ({ head, cells: rows.map((row) => cellOf(row)) }))
    .filter(({ cells }) => cells.some(Boolean));
  if (first === undefined) return null;
  const row = (cell: Tree | undefined, at: number): Tree =>
    html`<tr><th scope="row">${cell}</th>${others.map(({ head, cells }) => html`<td data-head="${head}">${cells[at]}</td>`)}</tr>`;
  return table([first.head, ...others.map(({ head }) => head)], first.cells.map(row));
}

const utc = (at: string): string => `${at.slice(0, 16).replace('T', ' ')} UTC`;

export const whenOf = (at: string): Tree => html`<time datetime="${at}">${utc(at)}</time>`;

/** "5 min ago" or "in 2 h" */
export const agoOf = (at: string): Tree => html`<time datetime="${at}" data-relative="">${utc(at)}</time>`;

export const countDown = (ms: number): Tree => html`<span data-left="${ms}">${formatDuration(ms)}</span>`;

/** The browser decides whether this may be a link. */
export const urlOf = (url: string): Tree =>
  html`<span class="url" data-url="${url}">${url.replace(/^https:\/\//, '')}</span>`;

export const form = (action: string, fields: Record<string, string>, buttons: Tree): Tree =>
  html`<form class="actions" method="post" action="${action}">${Object.entries(fields).map(([name, value]) => html`<input type="hidden" name="${name}" value="${value}" />`)}${buttons}</form>`;
