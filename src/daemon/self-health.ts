/** Decides whether a node is healthy. */
import type { EtcdMemberState } from './etcd/member.ts';

export interface SelfFacts {
  /** Why the node is not ready, or '' if it is. */
  notReady: string;
  /** Null if this node runs no etcd member. */
  member: EtcdMemberState | null;
  /** Time since the last written heartbeat, or null before the first. */
  heartbeatMsAgo: number | null;
  heartbeatMs: number;
  /** Known damage to the node's release, or ''. */
  damaged: string;
}

/** Returns the reasons as text for operators. An empty list means healthy. */
export function unhealthyReasons(facts: SelfFacts): string[] {
  const reasons: string[] = [];
  if (facts.notReady !== '') reasons.push(facts.notReady);
  if (facts.damaged !== '') reasons.push(facts.damaged);
  if (facts.member !== null && facts.member.phase !== 'serving') {
    reasons.push(facts.member.reason || `its etcd is ${facts.member.phase}`);
  }
  const limitMs = 2 * facts.heartbeatMs;
  if (facts.heartbeatMsAgo === null) {
    if (facts.notReady === '') reasons.push('no heartbeat written yet');
  } else if (facts.heartbeatMsAgo > limitMs) {
    reasons.push(`last heartbeat written ${Math.round(facts.heartbeatMsAgo)} ms ago (limit: ${limitMs} ms)`);
  }
  return reasons;
}
