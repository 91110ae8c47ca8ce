/** Finds a node's etcd member, by name or by the peer address in the node's record. */
import { keys } from '../../base/store-keys.ts';
import type { RaftMember } from '../../ports/raft.ts';
import type { Store } from '../../ports/store.ts';

/** Returns a member's peer address (host:port), as stored in the `peer` field of a node's record. */
export const peerAddressOf = (member: Pick<RaftMember, 'peerUrls'>): string =>
  (member.peerUrls[0] ?? '').replace(/^https?:\/\//, '');

/** etcd learns a member's name when the member first starts. */
export const hasNeverStarted = ({ name }: Pick<RaftMember, 'name'>): boolean => name === '';

/** Returns `peer` of a member record; undefined if the record has none (a worker) or is invalid. */
export function peerOfRecord(text: string): string | undefined {
  try {
    const { peer } = JSON.parse(text) as { peer?: unknown };
    return typeof peer === 'string' ? peer : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Finds a node's etcd member. A member that never started has no name, so it is matched by its peer address or by its
 * member ID, which is all that operators see. A named member matches only by name. Throws ClusterError 'unavailable'.
 */
export async function memberOf(
  store: Pick<Store, 'get'>,
  members: readonly RaftMember[],
  nodeId: string,
): Promise<RaftMember | undefined> {
  const named = members.find((one) => one.name === nodeId);
  const nameless = members.filter(hasNeverStarted);
  if (named !== undefined || nameless.length === 0) return named;
  const record = await store.get(keys.member(nodeId));
  const peer = record === null ? undefined : peerOfRecord(record.value);
  return nameless.find((one) => one.memberId === nodeId || peerAddressOf(one) === peer);
}
