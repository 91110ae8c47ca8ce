/** HTML templates. Text from a node, a release or an operator is inserted as a value and never becomes markup. */
import htm from 'htm';
import { Fragment, h } from 'preact';
import { renderToString } from 'preact-render-to-string';
import { clean } from './text.ts';
import { draw, type Tree, type TreeElement } from './tree.ts';

/** An object arrives here only if a peer sent one instead of a string. */
const visible = (value: unknown): string =>
  (typeof value === 'object' ? JSON.stringify(value) : String(value)).split('\n').map(clean).join('\n');

/** An element that a template created. Any other object of the same shape is untrusted and is rendered as text. */
class TrustedElement implements TreeElement {
  readonly tag: string;
  declare readonly attributes?: Record<string, unknown>;
  declare readonly children?: Tree[];
  constructor(shape: TreeElement) {
    this.tag = shape.tag;
    Object.assign(this, shape);
  }
}

function treeOf(value: unknown): Tree {
  if (value === null || value === undefined || value === false) return null;
  if (Array.isArray(value)) return value.map(treeOf);
  return value instanceof TrustedElement ? value : visible(value);
}

function shapeOf(tag: string, given: Record<string, unknown> | null, ...values: unknown[]): TreeElement {
  const attributes = Object.entries(given ?? {}).map(([name, value]) => [
    name,
    value === null || typeof value === 'boolean' ? value : visible(value),
  ]);
  const children = values.map(treeOf).filter((one) => one !== null);
  return new TrustedElement({
    tag,
    ...(attributes.length === 0 ? {} : { attributes: Object.fromEntries(attributes) }),
    ...(children.length === 0 ? {} : { children }),
  });
}

/** A template in htm syntax: every tag is closed (`<input />`), and several root elements are allowed. */
export const html = (texts: TemplateStringsArray, ...values: unknown[]): Tree => treeOf(read(texts, ...values));
/** The CommonJS types of htm put the function under `default`, but at run time the import is the function. */
const read = (htm as unknown as typeof htm.default).bind(shapeOf);

/** A style element. The CSS is not escaped, so it must be our own. */
export const styleElement = (css: string): TreeElement =>
  new TrustedElement({ tag: 'style', attributes: { dangerouslySetInnerHTML: { __html: css } } });

/** Renders a tree as HTML or SVG. */
export const renderMarkup = (tree: Tree): string => renderToString(h(Fragment, null, draw(tree)));

/** Renders a complete document from its `<html>` element. */
export const documentOf = (tree: Tree): string => `<!doctype html>\n${renderMarkup(tree)}\n`;
