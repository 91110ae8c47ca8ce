/** The labels of nodes. They decide which hosts get a service's code and secrets, so no node reports its own (P9). */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { createPrefixReader } from '../../base/prefix-reader.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Labels } from '../../ports/services.ts';
import type { Store } from '../../ports/store.ts';
import { labelsMax, specPatterns } from '../../release/service-spec.ts';

const schema = z.record(z.string(), z.string());

/** Returns a reader of all labels, by nodeId. */
export function createLabelReader(store: Store): () => Promise<Map<string, Labels>> {
  return createPrefixReader(store, keys.labels, schema);
}

export function withLabels(nodes: NodeInfo[], all: ReadonlyMap<string, Labels>): NodeInfo[] {
  return nodes.map((node) => {
    const labels = all.get(node.nodeId);
    return labels === undefined ? node : { ...node, labels };
  });
}

/** Returns all labels of the node after the change. null removes one. Throws 'usage' or 'not-found'. */
export async function changeLabels(
  store: Store,
  nodeId: string,
  changes: Record<string, string | null>,
): Promise<Labels> {
  for (const [name, value] of Object.entries(changes)) checkLabel(name, value);
  const key = keys.labelsOf(nodeId);
  for (;;) {
    const [member, stored] = await Promise.all([store.get(keys.member(nodeId)), store.get(key)]);
    if (member === null) {
      const next = '`claudecluster nodes` lists the nodes';
      throw new ClusterError('not-found', `the cluster has no node ${nodeId}`, { seen: nodeId, next });
    }
    const entries = Object.entries({ ...parseOrNull(stored?.value, schema), ...changes })
      .filter((entry): entry is [string, string] => entry[1] !== null)
      .sort(([one], [two]) => (one < two ? -1 : 1));
    if (entries.length > labelsMax) {
      throw new ClusterError('usage', `${nodeId} would have too many labels`, {
        seen: `${entries.length} labels`,
        wanted: `at most ${labelsMax}`,
        next: `remove one: \`claudecluster nodes label ${nodeId} KEY-\``,
      });
    }
    const labels = Object.fromEntries(entries);
    // A node that is removed at this moment must leave no labels for a later node of its name.
    const unchanged = [
      { key: member.key, modRevision: member.modRevision },
      { key, modRevision: stored?.modRevision ?? 0 },
    ];
    const op = entries.length === 0 ? { remove: key } : { put: key, value: JSON.stringify(labels) };
    if ((await store.txn(unchanged, [op])) > 0) return labels;
  }
}

function checkLabel(name: string, value: string | null): void {
  if (specPatterns.labelKey.test(name) && (value === null || specPatterns.labelValue.test(value))) return;
  throw new ClusterError('usage', 'the label is invalid', {
    seen: JSON.stringify(`${name}=${value ?? ''}`.slice(0, 140)),
    wanted: 'a short key and value without spaces, such as zone=b',
    next: '`claudecluster nodes label --help`',
  });
}
