/** Who belongs to the cluster: a node writes its own name, an operator lets in whom the cluster does not know. */
import { parseAs } from '../base/parse-as.ts';
import { keys } from '../base/store-keys.ts';
import type { Store } from '../ports/store.ts';
import { type MemberRecord, memberRecordSchema } from './records.ts';

/**
 * Writes the node's member record. A new node is approved only if it is an initial node of the cluster (`approved`). An
 * existing approval is kept. Throws ClusterError.
 */
export async function registerMember(store: Store, member: MemberRecord): Promise<MemberRecord> {
  const key = keys.member(member.nodeId);
  for (;;) {
    const kv = await store.get(key);
    const parsed = kv && parseAs(kv.value, memberRecordSchema);
    const known = parsed && 'value' in parsed ? parsed.value : null;
    const record = { ...known, ...member, approved: (known?.approved ?? false) || member.approved };
    const value = JSON.stringify(record);
    if (kv?.value === value) return record;
    if (await store.txn([{ key, modRevision: kv?.modRevision ?? 0 }], [{ put: key, value }])) return record;
  }
}

/** Changes a node's address. Returns false if the node is unknown. Throws ClusterError 'unavailable'. */
export async function moveMember(
  store: Store,
  nodeId: string,
  to: { address: string; peer?: string | undefined },
): Promise<boolean> {
  const key = keys.member(nodeId);
  for (;;) {
    const kv = await store.get(key);
    if (!kv) return false;
    const value = JSON.stringify({ ...(JSON.parse(kv.value) as MemberRecord), ...to });
    if (await store.txn([{ key, modRevision: kv.modRevision }], [{ put: key, value }])) return true;
  }
}

/** Records an operator's approval. Returns false if the node is unknown. Throws ClusterError. */
export async function approveMember(store: Store, nodeId: string): Promise<boolean> {
  const key = keys.member(nodeId);
  for (;;) {
    const kv = await store.get(key);
    if (!kv) return false;
    const parsed = parseAs(kv.value, memberRecordSchema);
    if ('problem' in parsed) return false;
    if (parsed.value.approved) return true;
    // Use the raw record, to preserve values that only the node's own build understands (P11).
    const value = JSON.stringify({ ...(JSON.parse(kv.value) as MemberRecord), approved: true });
    if (await store.txn([{ key, modRevision: kv.modRevision }], [{ put: key, value }])) return true;
  }
}
