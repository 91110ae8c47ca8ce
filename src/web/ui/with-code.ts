/** Our messages have their commands in backticks, which the page shows as code wherever they appear. */
import type { Tree } from '../../client/render/tree.ts';

/** These have the output of an application or the words of a user, which stay as they are. */
const verbatim = new Set(['pre', 'code', 'samp', 'q', 'svg', 'head']);

/** The last step before a tree is sent. A template would take its result for untrusted text. */
export function withCode(tree: Tree): Tree {
  if (tree === null) return null;
  if (typeof tree === 'string') {
    const parts = tree.split(/`([^`]+)`/);
    return parts.length === 1
      ? tree
      : parts.map((text, at) => (at % 2 === 0 ? text : { tag: 'code', children: [text] }));
  }
  if (!('tag' in tree)) return tree.map(withCode);
  const { tag, attributes, children } = tree;
  if (children === undefined || verbatim.has(tag) || attributes?.role === 'log') return tree;
  return { ...tree, children: children.map(withCode) };
}
