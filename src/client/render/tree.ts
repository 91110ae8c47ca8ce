/** Markup as plain data. The server builds it, and Preact renders it on the server or in the browser. */
import { type ComponentType, h, type VNode } from 'preact';

export interface TreeElement {
  tag: string;
  attributes?: Record<string, unknown>;
  children?: Tree[];
}
/** A string is always text and is never parsed as markup. */
export type Tree = string | TreeElement | readonly Tree[] | null;

/** @param componentFor returns a custom component for an element, or null to render it normally */
export function draw(
  tree: Tree,
  componentFor: (shape: TreeElement) => ComponentType<Record<string, unknown>> | null = () => null,
): string | null | VNode | (string | null | VNode)[] {
  if (tree === null || typeof tree === 'string') return tree;
  if ('tag' in tree) {
    // Preact wraps a nested list in a fragment, which does not match the elements that it took over from the server.
    const children = (tree.children ?? []).flatMap((child) => draw(child, componentFor));
    return h((componentFor(tree) ?? tree.tag) as string, tree.attributes ?? null, ...children);
  }
  return tree.flatMap((one) => draw(one, componentFor));
}
