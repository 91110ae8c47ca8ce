/**
 * Registers nodes in the store, and records an operator's approval. If the configuration requires approval, a token
 * alone admits no host: until it is approved, the host gets no certificate, no key and no Raft membership. An approval
 * covers one key, not another host with the same token and name.
 */
import { createHash } from 'node:crypto';
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Store } from '../../ports/store.ts';
import type { JoinRequest } from './node-requests.ts';
import { type MemberRecord, memberRecordSchema } from './records.ts';

/**
 * Writes the node's member record. A new node is approved only if it is an initial node of the cluster (`approved`). An
 * existing approval is kept. Throws ClusterError.
 */
export async function registerMember(store: Store, member: MemberRecord): Promise<MemberRecord> {
  const key = keys.member(member.nodeId);
  for (;;) {
    const kv = await store.get(key);
    const known = parseOrNull(kv?.value, memberRecordSchema);
    const record = { ...known, ...member, approved: (known?.approved ?? false) || member.approved };
    const value = JSON.stringify(record);
    if (kv?.value === value) return record;
    if (await store.txn([{ key, modRevision: kv?.modRevision ?? 0 }], [{ put: key, value }])) return record;
  }
}

/** Changes fields of a member record. Returns false if the node is unknown. Throws ClusterError 'unavailable'. */
export async function changeMember(
  store: Store,
  nodeId: string,
  to: Partial<MemberRecord> & { peer?: string | undefined },
): Promise<boolean> {
  const key = keys.member(nodeId);
  for (;;) {
    const kv = await store.get(key);
    if (!kv) return false;
    const value = JSON.stringify({ ...(JSON.parse(kv.value) as MemberRecord), ...to });
    if (value === kv.value || (await store.txn([{ key, modRevision: kv.modRevision }], [{ put: key, value }])))
      return true;
  }
}

/**
 * Records an operator's approval of the node, or of the promotion that it has asked for. Returns false if the node is
 * unknown. Throws ClusterError.
 */
export async function approveMember(store: Store, nodeId: string): Promise<boolean> {
  const key = keys.member(nodeId);
  for (;;) {
    const kv = await store.get(key);
    const known = parseOrNull(kv?.value, memberRecordSchema);
    if (kv === null || known === null) return false;
    const { approved, promotion } = known;
    if (approved && promotion?.approved !== false) return true;
    const approval = { approved: true, ...(promotion && { promotion: { ...promotion, approved: true } }) };
    // Use the raw record, to preserve values that only the node's own build understands (P11).
    const value = JSON.stringify({ ...(JSON.parse(kv.value) as MemberRecord), ...approval });
    if (await store.txn([{ key, modRevision: kv.modRevision }], [{ put: key, value }])) return true;
  }
}

const pendingJoinSchema = z.looseObject({ approved: z.boolean(), asks: z.string().optional() });

/**
 * Checks whether an operator has approved this host's key. The first request for a name is recorded on the token's
 * lease, so an unapproved request expires with the token. Throws ClusterError 'refused' if the name is taken, or
 * 'unavailable'.
 */
export async function isApproved(
  store: Store,
  { nodeId, address, protocol, requests }: Pick<JoinRequest, 'nodeId' | 'address' | 'protocol' | 'requests'>,
  { role, leaseId }: Pick<MemberRecord, 'role'> & { leaseId: string },
): Promise<boolean> {
  const key = keys.member(nodeId);
  const asks = createHash('sha256').update(requests.node).digest('hex');
  for (;;) {
    const kv = await store.get(key);
    if (kv === null) {
      const pending = { nodeId, address, role, approved: false, protocol, release: null, asks } satisfies MemberRecord;
      if (await store.txn([{ key, modRevision: 0 }], [{ put: key, value: JSON.stringify(pending), leaseId }]))
        return false;
      continue;
    }
    const known = parseOrNull(kv.value, pendingJoinSchema);
    if (known?.asks === asks) return known.approved;
    throw new ClusterError('refused', `another host uses or has requested the name ${nodeId}`, {
      nodeId,
      seen: 'a join request with a different key, possibly from an earlier attempt on this host',
      wanted: 'an unused node name',
      next: `if that host is gone: claudecluster nodes remove ${nodeId}; or join under another name: --node NAME`,
    });
  }
}
