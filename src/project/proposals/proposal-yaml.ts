/** Writes the fields of a proposal as YAML. */
import { Document, isPair, isSeq, type Node, visit } from 'yaml';
import { isRecord } from '../../base/strict-fields.ts';

export type Fields = Record<string, unknown>;

/** Some fields of the manifest, with what the user should know about them. */
export interface Section {
  fields: Fields;
  notes: string[];
}

/** A value whose line in the manifest gives its reason. */
export const commented = (value: unknown, reason: string): Node =>
  Object.assign(new Document().createNode(value), { comment: ` ${reason}` });

/** Leaves out the fields that are undefined or have no entries. */
export const present = (fields: Fields): Fields =>
  Object.fromEntries(
    Object.entries(fields).filter(([, value]) =>
      isRecord(value) ? Object.keys(value).length > 0 : value !== undefined,
    ),
  );

export function toYaml(fields: Fields): string {
  const document = new Document(fields);
  visit(document, {
    Collection(_, node, path) {
      const [key, inner] = path.filter(isPair).map((pair) => String(pair.key));
      const hasOwnLines = key === undefined || key === 'processes' || (key === 'env' && inner === undefined);
      node.flow = isSeq(node) || !hasOwnLines;
    },
  });
  return document.toString({ lineWidth: 0, flowCollectionPadding: false });
}
