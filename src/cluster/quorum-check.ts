/**
 * A node's own final check before it stops: the cluster must keep its quorum without it (P1), and the command must have
 * the cluster's current epoch (P6).
 */

import { shareText } from '../base/share-text.ts';
import { keys } from '../base/store-keys.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Raft, RaftPeer } from '../ports/raft.ts';
import type { Store } from '../ports/store.ts';
import { type Head, parseRunningRecord } from '../rollout/journal/stored-record.ts';
import { quorumOf } from '../rollout/quorum.ts';
import type { UpdateRecord } from './update/record.ts';
import { acquireVoterHold, readVoterHold, releaseVoterHold, voterHoldError } from './voter-hold.ts';

/** Checks the epoch against the store, because the node may not know the current leader yet (P6). */
async function refuseFormerLeader(store: Store, nodeId: string, epoch: number): Promise<void> {
  const clusterEpoch = await readClusterEpoch(store);
  if (clusterEpoch <= epoch) return;
  throw new ClusterError('stale-epoch', `this command has epoch ${epoch}, but the cluster is at ${clusterEpoch}`, {
    nodeId,
    seen: `epoch ${epoch}`,
    wanted: `epoch ${clusterEpoch}`,
    next: 'stop: another node is the leader now',
  });
}

/**
 * Refuses a delayed command of an update that is not running. A voter also needs the reservation of the running update,
 * which names the only voter that may be out of service (P1), and no other voter may have the voter hold. Returns true
 * if no update is running and an operator is stopping a voter manually.
 */
async function refuseWithoutRecord(store: Store, nodeId: string, isVoter: boolean, updateId: string): Promise<boolean> {
  const unsafe = (message: string, detail: { seen: string; wanted: string; next: string }): ClusterError =>
    new ClusterError('quorum-unsafe', message, { nodeId, ...detail });
  const [kv, held] = await Promise.all([store.get(keys.update), readVoterHold(store)]);
  const text = kv?.value;
  if (isVoter && held !== null && held.nodeId !== nodeId) throw voterHoldError(held, nodeId);
  const wanted = `no reservation, or one for ${nodeId}`;
  if (text === undefined) {
    if (updateId === '') return false;
    if ((await store.get(keys.updateRecord(updateId))) === null) return isVoter;
    const seen = 'the update has ended';
    throw unsafe(`update ${updateId} has ended`, { seen, wanted, next: 'start a new update' });
  }
  const { reservation, id } = parseRunningRecord(text) as Pick<UpdateRecord, 'reservation' | 'id'> & Head;
  const next = `wait for it: \`claudecluster updates watch ${id}\``;
  if (updateId !== '' && updateId !== id) {
    const seen = `update ${id} is running`;
    throw unsafe(`this command does not belong to update ${id}`, { seen, wanted: `update ${updateId}, or none`, next });
  }
  if (!isVoter || reservation === nodeId) return false;
  if (reservation !== null) {
    const seen = `${reservation} has the reservation`;
    throw unsafe(`update ${id} has taken ${reservation} out of service`, { seen, wanted, next });
  }
  if (updateId !== '')
    throw unsafe(`update ${id} has not reserved ${nodeId}`, { seen: 'no voter is reserved', wanted, next });
  return false;
}

/** The store reads before a stop may take this long in total, ms. Slower reads are repeated. */
const freshMs = 500;
/** How many times the Raft leader is moved off this node before the check fails. */
const maxMoves = 2;
/** How long the check retries while responses are missing, ms. The caller may then start it again. */
const retryForMs = 10_000;
/** Pause between attempts, ms. */
const pauseMs = 200;

export interface QuorumCheckRequest {
  /** The origin of the command. A former leader or a finished update is refused. Default: not checked. */
  updateId?: string;
  epoch?: number;
  /** Skips counting the quorum with two voters; one has none to keep. The epoch and the reservation are always checked. */
  acceptDowntime?: boolean;
}

export interface QuorumDeps {
  store: Store;
  raft: Pick<Raft, 'getPeers' | 'moveRaftLeader'>;
  clock: Pick<Clock, 'nowMs' | 'wallIso' | 'sleep'>;
}

/**
 * Checks that `nodeId` may stop (P1). It polls every etcd member directly, then reads the store linearizably, which
 * needs a working quorum. The order matters: a powered-off member delays the poll by its full timeout, and the reads
 * must be fresh.
 *
 * A missing response never permits a stop. The check retries over the same connections, and a member that never
 * responds counts as unhealthy. The quorum is counted only for voters. If no update is running, a voter acquires the
 * voter hold (voter-hold.ts).
 * @throws ClusterError 'quorum-unsafe' or 'stale-epoch' (refused), or 'unavailable' (no response in time)
 */
export async function quorumCheck(deps: QuorumDeps, nodeId: string, asked: QuorumCheckRequest = {}): Promise<void> {
  const { clock } = deps;
  const endsAtMs = clock.nowMs() + retryForMs;
  const hold = { requested: false };
  try {
    for (let moves = 0; ;) {
      const open = await checkOnce(deps, nodeId, asked, hold);
      if (open === null) return;
      if ('nextLeader' in open) {
        if (moves === maxMoves) throw stillLeads(nodeId);
        moves += 1;
        await deps.raft.moveRaftLeader(open.nextLeader);
        continue; // The members' responses predate the move.
      }
      if (clock.nowMs() >= endsAtMs) throw open.unanswered;
      await clock.sleep(pauseMs);
    }
  } catch (refused) {
    // The node does not stop, so release its hold. If this fails too, the node releases it later.
    if (hold.requested) await releaseVoterHold(deps.store, nodeId).catch(() => false);
    throw refused;
  }
}

/** Returns null if the node may stop; otherwise the next Raft leader, or the missing response. Throws a refusal. */
async function checkOnce(
  { store, raft, clock }: QuorumDeps,
  nodeId: string,
  { updateId = '', epoch = Number.MAX_SAFE_INTEGER, acceptDowntime = false }: QuorumCheckRequest,
  hold: { requested: boolean },
): Promise<{ nextLeader: string } | { unanswered: ClusterError } | null> {
  try {
    const voters = (await raft.getPeers()).filter((peer) => peer.kind === 'voter');
    const isVoter = voters.some((peer) => peer.nodeId === nodeId);
    const beganMs = clock.nowMs();
    const [, isManual] = await Promise.all([
      refuseFormerLeader(store, nodeId, epoch),
      refuseWithoutRecord(store, nodeId, isVoter, updateId),
    ]);
    if (isManual) {
      hold.requested = true;
      await acquireVoterHold({ store, clock }, nodeId, { trial: updateId });
    }
    const tookMs = clock.nowMs() - beganMs;
    // With three or more voters, both the planner and the node count the quorum even if downtime was accepted (P1).
    const uncounted = voters.length === 1 || (acceptDowntime && voters.length < 3);
    if (isVoter && !uncounted) {
      const noResponse = refuseWithoutQuorum(voters, nodeId);
      if (noResponse !== null) return { unanswered: noResponse };
      const nextLeader = chooseNextRaftLeader(voters, nodeId);
      if (nextLeader !== null) return { nextLeader };
    }
    return tookMs <= freshMs ? null : { unanswered: tooSlow(nodeId, tookMs) };
  } catch (thrown) {
    const error = asClusterError(thrown);
    if (error.code !== 'unavailable') throw error;
    return { unanswered: error };
  }
}

/**
 * Chooses the next Raft leader; null if this node is not the Raft leader. It must move before the node stops, because
 * healthy followers prove only that they reach the Raft leader, not each other.
 */
function chooseNextRaftLeader(voters: RaftPeer[], nodeId: string): string | null {
  if (voters.find((peer) => peer.nodeId === nodeId)?.isRaftLeader !== true) return null;
  const candidates = voters.filter((peer) => peer.nodeId !== nodeId && peer.healthy);
  const index = (peer: RaftPeer): number => peer.appliedIndex ?? 0;
  return candidates.sort((one, two) => index(two) - index(one))[0]?.nodeId ?? null;
}

function stillLeads(nodeId: string): ClusterError {
  return new ClusterError('unavailable', `${nodeId} is still the Raft leader`, {
    nodeId,
    seen: 'the Raft leader came back each time it was moved',
    wanted: 'another voter to be the Raft leader before this one stops',
    next: 'see etcd.log on the voters: some may not reach each other',
  });
}

function tooSlow(nodeId: string, tookMs: number): ClusterError {
  return new ClusterError('unavailable', 'the store responds too slowly to stop a voter safely', {
    nodeId,
    seen: `two reads took ${Math.round(tookMs)} ms`,
    wanted: `at most ${freshMs} ms`,
    next: 'check the load and the disks of the voters',
  });
}

/**
 * Returns null if the other voters are a quorum, or an error if that depends on missing responses. Otherwise throws.
 */
function refuseWithoutQuorum(voters: RaftPeer[], nodeId: string): ClusterError | null {
  const others = voters.filter((peer) => peer.nodeId !== nodeId);
  const healthy = others.filter((peer) => peer.healthy);
  const wanted = quorumOf(voters.length);
  if (healthy.length >= wanted) return null;
  const noResponse = others.filter((peer) => !peer.healthy && peer.appliedIndex === null);
  const unhealthy = others.filter((peer) => !peer.healthy).map((peer) => `${peer.nodeId}: ${peer.reason}`);
  const detail = {
    nodeId,
    seen: `${shareText(healthy.length, others.length, 'other voter')} healthy${unhealthy.length > 0 ? ` (${unhealthy.join('; ')})` : ''}`,
    wanted: `${wanted}`,
  };
  if (healthy.length + noResponse.length >= wanted) {
    const names = noResponse.map((peer) => peer.nodeId).join(', ');
    return new ClusterError('unavailable', `no answer from ${names}: cannot confirm that ${nodeId} is safe to stop`, {
      ...detail,
      next: 'check that these voters are running and their hosts are not overloaded, then try again',
    });
  }
  throw new ClusterError('quorum-unsafe', `stopping ${nodeId} would leave no quorum`, {
    ...detail,
    next:
      unhealthy.length > 0
        ? 'bring these voters back first'
        : 'add voters: with fewer than three, stopping one loses the quorum',
  });
}

/**
 * The read is linearizable, so it includes what a leader wrote before it sent a command. Returns 0 before the first
 * leader.
 * @throws ClusterError 'unavailable', or 'operator-needed' if the stored value is invalid
 */
export async function readClusterEpoch(store: Pick<Store, 'get'>): Promise<number> {
  const text = (await store.get(keys.epoch))?.value ?? '0';
  const epoch = Number(text);
  if (text !== '' && Number.isSafeInteger(epoch) && epoch >= 0) return epoch;
  throw new ClusterError('operator-needed', "the cluster's epoch cannot be read", {
    seen: `${keys.epoch}: ${JSON.stringify(text.slice(0, 60))}`,
    wanted: 'a whole number',
    next: `find out what wrote this value; the leader's epoch is in ${keys.leader}`,
  });
}
