/**
 * Where the configuration asks for it a token alone lets nobody in: the host's wish is on the members' list as not approved, and
 * until an operator approves it the host gets no certificate, no key and no place in the Raft group. What is approved is the
 * wish of one key: whoever has the same token and comes under that name is somebody else.
 */
import { createHash } from 'node:crypto';
import { z } from 'zod';
import { parseAs } from '../base/parse-as.ts';
import { keys } from '../base/store-keys.ts';
import { ClusterError } from '../errors.ts';
import type { Store } from '../ports/store.ts';
import type { JoinRequest } from './join-documents.ts';
import type { MemberRecord } from './records.ts';

const wishSchema = z.looseObject({ approved: z.boolean(), asks: z.string().optional() });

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
      const wish = { nodeId, address, role, approved: false, protocol, release: null, asks } satisfies MemberRecord;
      if (await store.txn([{ key, modRevision: 0 }], [{ put: key, value: JSON.stringify(wish), leaseId }]))
        return false;
      continue;
    }
    const known = parseAs(kv.value, wishSchema);
    if ('value' in known && known.value.asks === asks) return known.value.approved;
    throw new ClusterError('refused', `another host uses or has requested the name ${nodeId}`, {
      nodeId,
      seen: 'a join request with a different key, possibly from an earlier attempt on this host',
      wanted: 'an unused node name',
      next: `if that host is gone: claudecluster nodes remove ${nodeId}; or join under another name: --node NAME`,
    });
  }
}
