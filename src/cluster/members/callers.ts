/**
 * Looks up the role and approval of a calling node (P9). Voters read the store; workers ask a voter and cache the
 * answer.
 */

import type { KnownNode } from '../../agent/node/cluster-queries.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { within } from '../../base/within.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Store } from '../../ports/store.ts';
import { leaderRecordSchema, type MemberRecord, memberRecordSchema } from './records.ts';

/** Linearizable. Throws ClusterError 'unavailable'. */
export async function whoIs(store: Pick<Store, 'get'>, nodeId: string): Promise<KnownNode> {
  const [member, leaderKv] = await Promise.all([store.get(keys.member(nodeId)), store.get(keys.leader)]);
  return {
    ...asMember(member === null ? undefined : parseOrNull(member.value, memberRecordSchema)),
    leader: parseOrNull(leaderKv?.value, leaderRecordSchema)?.node ?? null,
  };
}

/**
 * @param member undefined if there is no record; null for an invalid record, whose node still belongs to the cluster
 */
export function asMember(member: MemberRecord | null | undefined): Omit<KnownNode, 'leader'> {
  if (member === undefined) return { role: null, approved: false };
  return member === null ? { role: 'voter', approved: true } : { role: member.role, approved: member.approved };
}

/** The facts that a node needs to authorise a call from another node. */
export interface Callers {
  /** Returns the caller's membership, or null if it cannot be determined. Never rejects. */
  member(nodeId: string): Promise<Omit<KnownNode, 'leader'> | null>;
  /** Reads the membership and the leader now, and falls back to the last known values. Never rejects. */
  now(nodeId: string): Promise<KnownNode | null>;
}

export interface StoreCallersDeps {
  store: Pick<Store, 'get'>;
  membership: { member(nodeId: string): Omit<KnownNode, 'leader'> | null };
  /** The last known leader. */
  lastLeader(): string | null;
}

/** For a voter, which already follows the membership. `member` reads the store only for unknown or unapproved nodes. */
export function callersFromStore({ store, membership, lastLeader }: StoreCallersDeps): Callers {
  return {
    async member(nodeId) {
      const seen = membership.member(nodeId);
      // Without a view, the store has never responded. A health check that waited for it could not report that.
      return seen === null || seen.approved ? seen : whoIs(store, nodeId).catch(() => seen);
    },
    now: (nodeId) =>
      whoIs(store, nodeId).catch(() => {
        const seen = membership.member(nodeId);
        return seen === null ? null : { ...seen, leader: lastLeader() };
      }),
  };
}

/** How long an answer is cached. */
const freshMs = 2_000;
/** How long a caller waits for the lookup, in ms: `member` for health checks, `now` for commands. */
const waits = { member: 500, now: 3_000 };

/** For a worker, which has to ask a voter. */
export function callersFromVoters(ask: (nodeId: string) => Promise<KnownNode>, clock: Clock): Callers {
  const known = new Map<string, { who: KnownNode; atMs: number }>();
  const learn = async (nodeId: string): Promise<KnownNode | null> => {
    const who = await ask(nodeId).catch(() => known.get(nodeId)?.who ?? null);
    // If no voter responds, extend the cached answer, so that frequent health checks do not each wait.
    if (who !== null) known.set(nodeId, { who, atMs: clock.nowMs() });
    return who;
  };
  const learnWithin = async (nodeId: string, ms: number): Promise<KnownNode | null> =>
    (await within(clock, ms, learn(nodeId))) ?? known.get(nodeId)?.who ?? null;
  return {
    async member(nodeId) {
      const last = known.get(nodeId);
      const isFresh = last?.who.approved === true && clock.nowMs() - last.atMs <= freshMs;
      return isFresh ? last.who : learnWithin(nodeId, waits.member);
    },
    now: (nodeId) => learnWithin(nodeId, waits.now),
  };
}
