/**
 * Leader election and handover. The leader holds one key on its node's lease. Every change of leader raises the epoch
 * in the same transaction, so that the actions of a former leader can be recognised and refused (P6). When the
 * leadership is vacant, the node of the Raft leader campaigns first. leader-state.ts has the keys and this node's view
 * of them. supersede.ts replaces a leader whose release is too old.
 */
import { parseOrNull } from '../../base/parse-as.ts';
import { withSignals } from '../../base/signals.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Leadership } from '../../ports/raft.ts';
import type { Lease, Op, Store, Watch } from '../../ports/store.ts';
import { nodeRecordSchema } from '../members/records.ts';
import {
  createLeaderState,
  type LeaderKeys,
  type LeaderState,
  leaderUnchanged,
  leaderValue,
  parseEpoch,
  parseLeader,
  putLeader,
  readLeader,
  readLeaderAgain,
  type Term,
} from './leader-state.ts';

export interface LeadershipOptions {
  /** Uses the node's own etcd member first, then the others. */
  store: Store;
  clock: Clock;
  logger: Logger;
  nodeId: string;
  /** The node's one lease (heartbeat.lease). */
  lease(): Lease | null;
  /** Whether this node may become the leader now: it is healthy, not draining and not shutting down. Default: true. */
  mayCampaign?(): boolean | Promise<boolean>;
  /** nodeId of the Raft leader, which campaigns first; null if unknown. Default: unknown. */
  raftLeader?(): Promise<string | null>;
  /** Subscribes to changes of the lease. */
  onLease(listener: () => void): () => void;
  /** Maximum interval between reads of the leader key, ms. A watch triggers earlier reads. Default 2,000. */
  pollMs?: number;
}

export interface LeadershipHandle extends Pick<LeaderState, 'isLeader' | 'epoch' | 'fence' | 'view' | 'onChange'> {
  start(): void;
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
  const state = createLeaderState(options);
  const stopping = new AbortController();
  let wake = new AbortController();
  let running: Promise<void> = Promise.resolve();
  let unsubscribe = (): void => undefined;
  const handOverDeps = { store, logger, nodeId, state, readAgain: () => wake.abort() };

  const removeLeaderKey = async (modRevision: number): Promise<void> => {
    await store.txn([{ key: keys.leader, modRevision }], [{ remove: keys.leader }]);
  };

  /** The keys as last read; null if both must be read again. */
  let last: LeaderKeys | null = null;
  const step = async (): Promise<void> => {
    const seen = await readLeaderAgain(store, last);
    last = isFree(seen, options) ? null : seen;
    state.note(seen);
    if (state.givenUp(seen)) return removeLeaderKey(seen.leaderKv?.modRevision ?? 0);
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
      await withSignals([wake.signal, stopping.signal], (signal) => clock.sleep(pollMs, signal, 'poll'));
    }
    await watch?.close();
  };

  const stepDown = async (): Promise<void> => {
    const held = state.giveUp();
    state.notifyListeners();
    // If the key cannot be removed now, the next poll removes it, or it expires with the lease.
    if (held) await removeLeaderKey(held.modRevision).catch(() => undefined);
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

/** When the leadership is vacant, the Raft leader's node has this head start, ms. */
const yieldMs = 500;

/** Whether the leadership is vacant. A node may replace a key that its own previous process left. */
function isFree(seen: LeaderKeys, { nodeId, lease }: LeadershipOptions): boolean {
  return (
    seen.leaderKv === null ||
    seen.leader === null ||
    (seen.leader.node === nodeId && seen.leaderKv.leaseId !== lease()?.id)
  );
}

async function campaign(
  options: LeadershipOptions,
  state: LeaderState,
  first: LeaderKeys,
  stopping: AbortSignal,
): Promise<void> {
  const { store, clock, nodeId } = options;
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
async function takeFrom(options: LeadershipOptions, state: LeaderState, leader: string): Promise<boolean> {
  const seen = await readLeader(options.store);
  if (seen.leader?.node !== leader || !((await options.mayCampaign?.()) ?? true)) return false;
  return takeOver(options, state, seen);
}

async function takeOver(
  { store, nodeId, ...options }: LeadershipOptions,
  state: LeaderState,
  seen: LeaderKeys,
): Promise<boolean> {
  const lease = options.lease();
  if (!lease || state.resigned()) return false;
  const done = await store.txn(leaderUnchanged(seen), putLeader(nodeId, seen.epoch + 1, lease.id));
  state.note(await readLeader(store));
  return done > 0;
}

export interface HandOverDeps {
  store: Store;
  logger: Logger;
  nodeId: string;
  state: LeaderState;
  /** Triggers an immediate read of the leader key. */
  readAgain(): void;
}

/** Passes the leadership to another node and raises the epoch, in one transaction. Returns false if nothing changed. */
async function handOver(deps: HandOverDeps, toNodeId: string): Promise<boolean> {
  const { store, logger, nodeId, state } = deps;
  const held = state.term();
  if (!held || !state.isLeader() || toNodeId === nodeId) return false;
  const target = await store.get(keys.node(toNodeId));
  const record = parseOrNull(target?.value, nodeRecordSchema);
  if (record?.status !== 'active') return false;
  // The record must name the lease that it is stored on.
  if (record.leaseId !== target?.leaseId) return false;
  const seen = await readLeader(store);
  if (seen.leaderKv?.modRevision !== held.modRevision) {
    state.note(seen);
    return false;
  }
  // Stop acting as the leader first: a lost response must not leave two nodes that act as leaders (P6).
  state.drop();
  const epoch = held.epoch + 1;
  try {
    const done = await store.txn(leaderUnchanged(seen), putLeader(toNodeId, epoch, record.leaseId));
    state.note(await readLeader(store));
    return done > 0;
  } catch (thrown) {
    const error = asClusterError(thrown);
    logger.warn(
      { nodeId, toNodeId, error: error.message, ...error.detail },
      'no response to the leadership handover, checking its result',
    );
    return resolveHandOver(deps, held, toNodeId, epoch);
  }
}

/**
 * An unanswered transaction may still be applied. Rewriting our key either prevents that, or shows that it was applied.
 */
async function resolveHandOver(deps: HandOverDeps, held: Term, toNodeId: string, epoch: number): Promise<boolean> {
  const { store, nodeId, state } = deps;
  const mine: Op[] = [{ put: keys.leader, value: leaderValue(nodeId, held.epoch), leaseId: held.lease.id }];
  await store.txn([{ key: keys.leader, modRevision: held.modRevision }], mine).catch(() => undefined);
  try {
    const seen = await readLeader(store);
    state.note(seen);
    return seen.leader?.node === toNodeId && seen.leader.epoch === epoch;
  } catch {
    deps.readAgain(); // The election loop retries the read.
    return false;
  }
}
