/** A leadership that nobody has is taken, by a node that may, and at first by the one whose member leads the Raft group. */
import type { Clock } from '../../ports/clock.ts';
import type { Lease, Store } from '../../ports/store.ts';
import { change, readLeader, type Seen, take } from './leader-keys.ts';
import type { Standing } from './standing.ts';

export interface CampaignOptions {
  store: Store;
  clock: Clock;
  nodeId: string;
  /** The node's one lease (heartbeat.lease). */
  lease(): Lease | null;
  /** Whether this node may become the leader now: it is healthy, not draining and not shutting down. Default: true. */
  mayCampaign?(): boolean | Promise<boolean>;
  /** nodeId of the Raft leader, which campaigns first; null if unknown. Default: unknown. */
  raftLeader?(): Promise<string | null>;
  /** The head start of the Raft leader's node, ms. Default 500. */
  yieldMs?: number;
}

/** Whether the leadership is vacant. A node may replace a key that its own previous process left. */
export function isFree(seen: Seen, { nodeId, lease }: Pick<CampaignOptions, 'nodeId' | 'lease'>): boolean {
  return (
    seen.leaderKv === null ||
    seen.leader === null ||
    (seen.leader.node === nodeId && seen.leaderKv.leaseId !== lease()?.id)
  );
}

export async function campaign(
  options: CampaignOptions,
  state: Standing,
  first: Seen,
  stopping: AbortSignal,
): Promise<void> {
  const { store, clock, nodeId, yieldMs = 500 } = options;
  if (state.resigned() || !options.lease() || !((await options.mayCampaign?.()) ?? true)) return;
  const raftLeader = (await options.raftLeader?.().catch(() => null)) ?? null;
  let seen = first;
  if (raftLeader !== null && raftLeader !== nodeId) {
    await clock.sleep(yieldMs, stopping);
    seen = await readLeader(store);
    if (!isFree(seen, options)) return state.note(seen);
  }
  if (stopping.aborted) return;
  await takeOver(options, state, seen);
}

/** Takes the leadership from `leader`. Returns false if nothing changed, or this node may not lead now. */
export async function takeFrom(options: CampaignOptions, state: Standing, leader: string): Promise<boolean> {
  const seen = await readLeader(options.store);
  if (seen.leader?.node !== leader || !((await options.mayCampaign?.()) ?? true)) return false;
  return takeOver(options, state, seen);
}

async function takeOver({ store, nodeId, ...options }: CampaignOptions, state: Standing, seen: Seen): Promise<boolean> {
  const lease = options.lease();
  if (!lease || state.resigned()) return false;
  const done = await store.txn(change(seen), take(nodeId, seen.epoch + 1, lease.id));
  state.note(await readLeader(store));
  return done > 0;
}
