/** Parses the YAML of a Compose file, with its aliases, merge keys and the tags `!reset` and `!override`. */
import {
  type Alias,
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  type Node,
  parseAllDocuments,
  visit,
} from 'yaml';
import { isRecord } from '../../../../base/strict-fields.ts';

/** Its message continues "The proposal leaves out FILE: …", and quotes no value, because that may be a secret. */
export class InvalidCompose extends Error {}

export interface ComposeDocument {
  /** Each scalar is a text or null. A value with `!reset` is left out. */
  value: unknown;
  /** The keys that lead to each `!reset` and `!override`. What earlier files have there no longer counts. */
  replaced: string[][];
}

/** Aliases can multiply a small file, or contain themselves. Compose has a similar limit. */
const valuesMax = 100_000;
const depthMax = 64;
const documentsMax = 20;
/** A long text counts as one value for each so many characters. */
const charactersPerValue = 64;

/** The library searches the whole document for each alias, so its time grows with the square of their number. */
function resolveAliases(document: Document): Map<Alias, Node | undefined> {
  const anchors = new Map<string, Node>();
  const targets = new Map<Alias, Node | undefined>();
  visit(document, {
    Node(_, node) {
      if (isAlias(node)) targets.set(node, anchors.get(node.source));
      else if (node.anchor) anchors.set(node.anchor, node);
    },
  });
  return targets;
}

function expandDocument(document: Document): ComposeDocument {
  const targets = resolveAliases(document);
  const replaced: string[][] = [];
  let count = 0;

  function expand(written: unknown, path: string[], depth: number): unknown {
    if (!isNode(written)) return null;
    const node = isAlias(written) ? targets.get(written) : written;
    if (node === undefined) throw new InvalidCompose('an alias has no anchor');
    count += 1 + (isScalar(node) ? String(node.value).length / charactersPerValue : 0);
    if (count > valuesMax || depth > depthMax) throw new InvalidCompose('it has too many values, or an endless alias');
    if (node.tag === '!reset' || node.tag === '!override') replaced.push(path);
    if (node.tag === '!reset') return undefined;
    if (isSeq(node))
      return node.items
        .map((item, index) => expand(item, [...path, String(index)], depth + 1))
        .filter((item) => item !== undefined);
    if (!isMap(node)) return isScalar(node) && node.value !== null ? String(node.value) : null;
    const own = new Map<string, unknown>();
    const inherited: unknown[] = [];
    for (const { key, value } of node.items) {
      const name = String(expand(key, path, depth + 1));
      if (own.has(name)) throw new InvalidCompose('a mapping has the same key twice');
      if (name !== '<<') own.set(name, expand(value, [...path, name], depth + 1));
      else inherited.push((isSeq(value) ? value.items : [value]).map((one) => expand(one, path, depth + 1)));
    }
    // The mapping's own keys have priority, and then those of the first merged one.
    const entries = [...inherited.flat(2).filter(isRecord).reverse().flatMap(Object.entries), ...own];
    return Object.fromEntries([...new Map(entries)].filter(([, value]) => value !== undefined));
  }

  return { value: expand(document.contents, [], 0), replaced };
}

/** Compose merges the documents of a file like several files. Throws InvalidCompose. */
export function parseComposeYaml(text: string): ComposeDocument[] {
  // The library takes no lone CR for the end of a line, and its search for repeated keys is quadratic too.
  const documents = parseAllDocuments(text.replace(/\r\n?/g, '\n'), { uniqueKeys: false, logLevel: 'error' });
  if (documents.length > documentsMax) throw new InvalidCompose(`it has more than ${documentsMax} documents`);
  return documents.map((document) => {
    const [error] = document.errors;
    if (error !== undefined) throw new InvalidCompose(`line ${error.linePos?.[0].line ?? 1} is not valid YAML`);
    return expandDocument(document);
  });
}
