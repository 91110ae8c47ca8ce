/**
 * The rules for hosts that form a quorum: claudecluster's own voters, and the members of a service with `quorum`. Pure.
 * Each strategy decides for itself whether a host is healthy and caught up.
 */

/** Returns the quorum size. `members` is the full membership, including members that are down. */
export const quorumOf = (members: number): number => Math.floor(members / 2) + 1;

export interface Vote {
  nodeId: string;
  /** Why it does not count towards the quorum, or null if it does. */
  problem: string | null;
}

export interface Headcount {
  members: number;
  /** The number of members that count, without the one that would stop. */
  others: number;
  quorum: number;
  /** Whether the quorum holds without that member. */
  safe: boolean;
  /** The other members that do not count, and why: "n3: offline". */
  missing: string[];
}

/** Counts the members that remain if `nodeId` stops (P1). With null it counts all of them. */
export function countWithout(votes: Vote[], nodeId: string | null): Headcount {
  const rest = votes.filter((vote) => vote.nodeId !== nodeId);
  const missing = rest.flatMap((vote) => (vote.problem === null ? [] : `${vote.nodeId}: ${vote.problem}`));
  const [others, quorum] = [rest.length - missing.length, quorumOf(votes.length)];
  return { members: votes.length, others, quorum, safe: others >= quorum, missing };
}

/**
 * The order of changes. A member that does not count goes before the followers, because they cannot stop without it.
 * The leader goes last, so that the leadership moves only once.
 */
export const turns = { down: 0, behind: 1, follower: 2, other: 3, leader: 4 } as const;

export interface Candidate {
  nodeId: string;
  /** It will not be stopped again. */
  isUpdated: boolean;
  /** It wins among equal candidates. Default false. */
  isPreferred?: boolean;
}

/** Chooses the next leader among members that are healthy and caught up. Returns null if there is none. */
export function chooseSuccessor(candidates: Candidate[]): string | null {
  const rankOf = ({ isUpdated, isPreferred }: Candidate): number => (isUpdated ? 0 : 2) + (isPreferred ? 0 : 1);
  const [first] = candidates.toSorted((one, two) => rankOf(one) - rankOf(two) || (one.nodeId < two.nodeId ? -1 : 1));
  return first?.nodeId ?? null;
}
