/**
 * Stores the hashes of the latest lines of each node's audit log. Entries are only appended, so a log that was
 * rewritten on its host no longer matches them (agent/audit/check.ts).
 */
import { z } from 'zod';
import { type AuditHead, auditHeadSchema } from '../../agent/audit/line.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Store } from '../../ports/store.ts';

/** To hide a change, an attacker would have to displace this many entries, each with a new audit line. */
const maxHeads = 32;

/**
 * Stores `head` if it is newer than the stored heads, and returns all of them, oldest first. Throws ClusterError
 * 'unavailable'.
 * @param nodeId the node, as identified by its certificate
 */
export async function auditHeads(
  store: Pick<Store, 'get' | 'txn'>,
  nodeId: string,
  head: AuditHead | null,
): Promise<AuditHead[]> {
  const key = keys.audit(nodeId);
  const found = await store.get(key);
  const known = parseOrNull(found?.value, z.array(auditHeadSchema)) ?? [];
  if (head === null || head.seq <= (known.at(-1)?.seq ?? 0)) return known;
  const heads = [...known, head].slice(-maxHeads);
  // Only the same node can race with this write, through another voter. It reports again with its next line.
  const written = await store.txn(
    [{ key, modRevision: found?.modRevision ?? 0 }],
    [{ put: key, value: JSON.stringify(heads) }],
  );
  return written === 0 ? known : heads;
}
