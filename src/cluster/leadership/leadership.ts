/**
 * Who leads the cluster: the holder of one key on its node's lease. Every change of holder raises the epoch in the same
 * transaction, so that what a former leader still does can be told apart and refused (P6).
 *
 * leader-keys.ts: the keys · standing.ts: what this node knows and holds · campaign.ts: takes it · hand-over.ts: gives it on ·
 * supersede.ts: takes it from a build that cannot lead any more.
 */
import { withSignals } from '../../base/signals.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Leadership } from '../../ports/raft.ts';
import type { Compare, Store, Watch } from '../../ports/store.ts';
import { type CampaignOptions, campaign, isFree, takeFrom } from './campaign.ts';
import { handOver } from './hand-over.ts';
import { parseEpoch, parseLeader, readLeaderAgain, type Seen } from './leader-keys.ts';
import { createStanding, type LeadershipView } from './standing.ts';

export interface LeadershipOptions extends CampaignOptions {
  /** Uses the node's own etcd member first, then the others. */
  store: Store;
  logger: Logger;
  /** Subscribes to changes of the lease. */
  onLease(listener: () => void): () => void;
  /** The leader key is read again at least this often, ms; a watch makes it sooner. Default 2,000. */
  pollMs?: number;
}

export interface LeadershipHandle {
  start(): void;
  /** False as soon as the lease may have expired. Checks the clock on every call. */
  isLeader(): boolean;
  /** The epoch of this node's leadership; 0 if it is not the leader. */
  epoch(): number;
  /** A comparison that lets a write succeed only during this leadership; null if this node is not the leader. */
  fence(): Compare | null;
  /** The last known state, without reading the store. */
  view(): LeadershipView;
  onChange(listener: (view: LeadershipView) => void): () => void;
  /** Linearizable. Throws ClusterError 'unavailable'. */
  leadership(): Promise<Leadership>;
  /** Passes the leadership on and raises the epoch by one, in one transaction. Returns false if nothing changed. */
  handOver(toNodeId: string): Promise<boolean>;
  /** Takes the leadership from a leader that should not have it. Returns false if nothing changed. */
  takeFrom(leader: string): Promise<boolean>;
  /** Gives up the leadership permanently, so that the next candidate need not wait for the lease to expire. */
  resign(): Promise<void>;
  /** Gives up the leadership, and campaigns again once `mayCampaign` allows it. */
  stepDown(): Promise<void>;
  stop(): Promise<void>;
}

export function createLeadership(options: LeadershipOptions): LeadershipHandle {
  const { store, clock, logger, nodeId, pollMs = 2_000 } = options;
  const state = createStanding(options);
  const stopping = new AbortController();
  let wake = new AbortController();
  let running: Promise<void> = Promise.resolve();
  let unsubscribe = (): void => undefined;
  const handOverDeps = { store, logger, nodeId, state, readAgain: () => wake.abort() };

  const giveBack = async (modRevision: number): Promise<void> => {
    await store.txn([{ key: keys.leader, modRevision }], [{ remove: keys.leader }]);
  };

  /** The keys as last read; null if both must be read again. */
  let last: Seen | null = null;
  const step = async (): Promise<void> => {
    const seen = await readLeaderAgain(store, last);
    last = isFree(seen, options) ? null : seen;
    state.note(seen);
    if (state.givenUp(seen)) return giveBack(seen.leaderKv?.modRevision ?? 0);
    if (last === null) await campaign(options, state, seen, stopping.signal);
  };

  const run = async (): Promise<void> => {
    let watch: Watch | null = null;
    while (!stopping.signal.aborted) {
      wake = new AbortController();
      try {
        watch ??= await store.watch(keys.leader, () => wake.abort());
        await step();
      } catch (thrown) {
        // Keep the term: the lease determines how long it stays valid without the store.
        logger.debug({ nodeId, error: asClusterError(thrown).message }, 'cannot read the leader key, will retry');
      }
      state.notifyListeners();
      await withSignals([wake.signal, stopping.signal], (signal) => clock.sleep(pollMs, signal));
    }
    await watch?.close();
  };

  const stepDown = async (): Promise<void> => {
    const held = state.giveUp();
    state.notifyListeners();
    // If the key cannot be removed now, the next poll removes it, or it expires with the lease.
    if (held) await giveBack(held.modRevision).catch(() => undefined);
  };

  return {
    start() {
      unsubscribe = options.onLease(() => {
        state.notifyListeners();
        wake.abort();
      });
      running = run();
    },
    isLeader: state.isLeader,
    epoch: state.epoch,
    fence: state.fence,
    view: state.view,
    onChange: state.onChange,
    leadership: () => readLeadership(store),
    handOver: (toNodeId) => handOver(handOverDeps, toNodeId),
    takeFrom: (leader) => takeFrom(options, state, leader),
    async resign() {
      state.resign();
      await stepDown();
    },
    stepDown,
    async stop() {
      stopping.abort();
      unsubscribe();
      await running;
    },
  };
}

/** Needs only one read if there is a leader, because its record includes the epoch. */
async function readLeadership(store: Store): Promise<Leadership> {
  const leader = parseLeader(await store.get(keys.leader));
  if (leader !== null) return { leader: leader.node, epoch: leader.epoch };
  return { leader: null, epoch: parseEpoch(await store.get(keys.epoch)) };
}
