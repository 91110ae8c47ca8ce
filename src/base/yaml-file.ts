/** Parses YAML files that users write, with errors that name the cause and the line. */
import { LineCounter, parse, parseDocument } from 'yaml';
import { ClusterError } from '../errors.ts';
import { isRecord } from './strict-fields.ts';
import { findPasteArtifact } from './user-text.ts';

/** Throws ClusterError 'config' for invalid YAML and for a file without settings. */
export function parseSettings(text: string, file: string): object {
  let value: unknown;
  try {
    value = parse(text);
  } catch (cause) {
    const seen = findPasteArtifact(text) ?? (cause as Error).message.split('\n')[0] ?? '';
    throw new ClusterError('config', `${file} is not YAML`, { seen }, cause);
  }
  if (isRecord(value)) return value;
  const seen = findPasteArtifact(text) ?? (value === null ? 'comments only' : 'a single value or a list');
  throw new ClusterError('config', `${file} contains no settings`, { seen, wanted: 'lines of the form `key: value`' });
}

/** Returns the position ("line 7") of the value at `path` or of its nearest existing parent, or '' if it is unknown. */
export function lineOf(text: string, path: readonly PropertyKey[]): string {
  const lineCounter = new LineCounter();
  const document = parseDocument(text, { lineCounter });
  for (let length = path.length; length > 0; length -= 1) {
    const node = document.getIn(path.slice(0, length), true) as { range?: [number, number, number] } | undefined;
    if (node?.range) return `line ${lineCounter.linePos(node.range[0]).line}`;
  }
  return '';
}
