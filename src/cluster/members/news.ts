/**
 * The cluster state that a voter sends to its workers with acknowledgements, including the nodes to copy releases from.
 */
import { z } from 'zod';
import type { Holder } from '../../guard/trial/holders-file.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { caSteps } from './ca-steps.ts';
import { revocationSchema } from './revocations.ts';

/** Holders to keep per release, so that the list does not grow with the cluster (P12). */
const perRelease = 3;

const holder = z.object({ nodeId: z.string(), address: z.string(), release: z.string() });

const newsSchema = z.object({
  /** gRPC addresses of all voters. */
  voters: z.array(z.string()).default([]),
  /** The voters' nodeIds, if known. No other node may answer at those addresses. */
  voterIds: z.array(z.string()).min(1).optional(),
  /** The running update and its target buildHash; null if there is none. Absent if the voter does not know. */
  update: z.object({ id: z.string(), target: z.string() }).nullable().optional(),
  /** Revoked certificates. Absent if the sender does not report them. */
  revoked: z.array(revocationSchema).optional(),
  /**
   * CA rotation: the CAs to trust in this step, and the issuer to use from `reissue` on. Absent before the first
   * rotation.
   */
  cas: z.object({ id: z.string(), step: z.enum(caSteps), trusted: z.string(), issuer: z.string() }).optional(),
  /** The largest report that voters accept. Only for workers of 0.9.0, which otherwise shorten theirs to 8 KiB. */
  reportBytes: z.int().positive().optional(),
  /** A few of the nodes that run each release. */
  holders: z.array(holder).default([]),
});
export type News = z.infer<typeof newsSchema>;

/** A voter's reply to a report. */
export const replySchema = z.object({
  /** Sequence number of the recorded report. It also acknowledges all earlier reports. */
  recorded: z.int().nonnegative(),
  /** The voter's wall clock, ISO 8601. */
  wall: z.string(),
  /** Sent only if it changed since the last reply to this worker. */
  news: newsSchema.optional(),
});
export type Reply = z.infer<typeof replySchema>;

/** Lists all voters, online voters first. */
export function votersOf(nodes: readonly NodeInfo[]): Pick<News, 'voters' | 'voterIds'> {
  const voters = nodes.filter((one) => one.role === 'voter' && one.status !== 'pending_approval' && one.address !== '');
  const isOffline = (one: NodeInfo): number => (one.status === 'offline' ? 1 : 0);
  const onlineFirst = voters.toSorted((one, two) => isOffline(one) - isOffline(two)).map((one) => one.address);
  return voters.length === 0 ? { voters: [] } : { voters: onlineFirst, voterIds: voters.map((one) => one.nodeId) };
}

/**
 * Lists nodes that run each committed release. Includes one extra per release, because the recipient may be among them.
 */
export function holdersOf(nodes: readonly NodeInfo[]): Holder[] {
  const eligible = nodes.filter((one) => one.status !== 'offline' && one.trial === null && one.release !== null);
  return fewOfEach(
    eligible.map(({ nodeId, address, release }) => ({ nodeId, address, release: release?.buildHash ?? '' })),
    perRelease + 1,
  );
}

/** Returns the holders that `nodeId` keeps, which exclude the node itself. */
export function othersOf(holders: readonly Holder[], nodeId: string): Holder[] {
  return fewOfEach(
    holders.filter((one) => one.nodeId !== nodeId),
    perRelease,
  );
}

function fewOfEach(holders: readonly Holder[], maxPerRelease: number): Holder[] {
  const known = new Map<string, Holder[]>();
  for (const { nodeId, address, release } of holders) {
    const few = known.get(release) ?? [];
    if (few.length < maxPerRelease) known.set(release, [...few, { nodeId, address, release }]);
  }
  return [...known.values()].flat();
}
