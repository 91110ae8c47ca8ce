/**
 * The voter hold reserves the only voter that may stop, join or leave outside an update (P1, design/membership.md).
 * Without it, two operators on two hosts could each stop a voter. It is a plain key without a lease, because a node
 * revokes its lease when it stops. It is written and removed with compare-and-swap. An update keeps its own reservation
 * in its record.
 */

import { keys } from '../base/store-keys.ts';
import { ClusterError } from '../errors.ts';
import type { NextEtcd } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { Membership } from '../ports/membership.ts';
import type { Raft, RaftPeer } from '../ports/raft.ts';
import type { KeyValue, Op, Store } from '../ports/store.ts';
import { inFlightPhases } from '../rollout/record.ts';
import { describeQuorum, quorumWithout } from './update/observation.ts';
import type { UpdateRecord } from './update/record.ts';
import { requireEtcdRestarts } from './voters/etcd-versions.ts';

const voterChanges = ['voter-join', 'voter-promote', 'voter-demote', 'voter-remove'] as const;
/** A change of the set of voters (voters/change.ts). The node that makes the change releases the hold, or the leader does. */
export type VoterChange = (typeof voterChanges)[number];

/** The kind of hold for a restart at another address. */
export const readvertiseHold = 'readvertise';
/** The kind of hold for a restart during a CA rotation. */
export const caRotationHold = 'new-cas';
/** A restart of the voter. Its next process releases the hold once it is healthy. */
export type VoterRestart = typeof readvertiseHold | typeof caRotationHold;

/** `trial` is a manual trial, or one that an update left unfinished. The voter releases the hold after the trial. */
export type VoterHoldKind = 'trial' | VoterChange | VoterRestart;
const holdKinds: readonly VoterHoldKind[] = ['trial', ...voterChanges, readvertiseHold, caRotationHold];

/** What a hold is acquired for. A trial comes with its name (`--update`). */
export type HoldPurpose = VoterChange | VoterRestart | { trial: string };

export interface VoterHold {
  v: 1;
  kind: VoterHoldKind;
  /** The voter that is, or may be, out of service. */
  nodeId: string;
  /** What messages call the hold: the name of the trial, or else `kind`. */
  updateId: string;
  /** When the hold was acquired, ISO 8601. */
  at: string;
  /** The stored hold of the trial that a removal has taken over. It returns if the voter stays (P1). */
  replaced?: string;
}

/** Returns null if the hold leaves the set of voters unchanged. */
export const voterChangeOf = ({ kind }: VoterHold): VoterChange | null =>
  voterChanges.find((one) => one === kind) ?? null;

export const isRestartHold = ({ kind }: VoterHold): boolean => kind === readvertiseHold || kind === caRotationHold;

/** Parses the stored value. An unreadable value counts as a hold of an unknown node. */
export function parseVoterHold(text: string): VoterHold {
  try {
    const { nodeId, kind: stored, updateId, trial, at, replaced } = JSON.parse(text) as Record<string, unknown>;
    if (typeof nodeId === 'string' && nodeId !== '') {
      // 0.4.0 stored the kind in `updateId`. Releases up to 0.9.0 move a trial's name that equals a kind to `trial`.
      const kind = knownKind(stored) ?? knownKind(updateId) ?? 'trial';
      return {
        v: 1,
        kind,
        nodeId,
        updateId: stringOrUnknown(trial ?? updateId),
        at: stringOrUnknown(at),
        ...(typeof replaced === 'string' && { replaced }),
      };
    }
  } catch {
    // Handled below.
  }
  return { v: 1, kind: 'trial', nodeId: '?', updateId: '?', at: '?' };
}

const knownKind = (value: unknown): VoterHoldKind | undefined => holdKinds.find((one) => one === value);
const stringOrUnknown = (value: unknown): string => (typeof value === 'string' ? value : '?');

export async function readVoterHold(store: Pick<Store, 'get'>): Promise<VoterHold | null> {
  const kv = await store.get(keys.voterHold);
  return kv === null ? null : parseVoterHold(kv.value);
}

/**
 * Acquires the hold for `nodeId`, unless an update is running or another node has it. Returns false if the node already
 * has it for this purpose.
 * @throws ClusterError 'quorum-unsafe' with the holder, or 'unavailable' (also when an update has started)
 */
export async function acquireVoterHold(
  deps: { store: Store; clock: Pick<Clock, 'wallIso'> },
  nodeId: string,
  purpose: HoldPurpose,
): Promise<boolean> {
  const { store, clock } = deps;
  const kind = typeof purpose === 'string' ? purpose : 'trial';
  const updateId = typeof purpose === 'string' ? purpose : purpose.trial;
  const before = await store.get(keys.voterHold);
  const mine = holdOf(before, nodeId);
  // Each restart of a CA rotation writes a new hold, because the previous one may be released at any moment
  // (self-maintenance.ts).
  if (mine?.kind === kind && mine.updateId === updateId && kind !== caRotationHold) return false;
  if (mine !== null && voterChangeOf(mine) !== null) throw voterHoldError(mine, nodeId);
  const replaced = kind === 'voter-remove' && mine?.kind === 'trial' && { replaced: JSON.stringify(mine) };
  const value = JSON.stringify({ v: 1, kind, nodeId, updateId, at: clock.wallIso(), ...replaced });
  const compares = [
    { key: keys.update, modRevision: 0 },
    { key: keys.voterHold, modRevision: before?.modRevision ?? 0 },
  ];
  if ((before === null || mine !== null) && (await store.txn(compares, [{ put: keys.voterHold, value }]))) return true;
  const now = await readVoterHold(store);
  if (now !== null && now.nodeId !== nodeId) throw voterHoldError(now, nodeId);
  // Either the response to our own write was lost, or an update has started. A retry shows which.
  throw new ClusterError('unavailable', 'the voter hold changed while it was being acquired', {
    nodeId,
    next: 'try again',
  });
}

/**
 * Operations for the transaction that ends an update. If an internal error ends the update while a voter is on trial,
 * that voter stops once more when its guard rolls back, and no other voter may stop until then. The voter releases the
 * hold itself (self-maintenance.ts).
 */
export function holdForUnfinishedTrial({ id, tasks, endedAt }: UpdateRecord): Op[] {
  const voter = tasks.find(({ role, phase }) => role === 'voter' && inFlightPhases.includes(phase));
  if (voter === undefined) return [];
  const held: VoterHold = { v: 1, kind: 'trial', nodeId: voter.nodeId, updateId: id, at: endedAt };
  return [{ put: keys.voterHold, value: JSON.stringify(held) }];
}

function holdOf(kv: KeyValue | null, nodeId: string): VoterHold | null {
  const found = kv === null ? null : parseVoterHold(kv.value);
  return found?.nodeId === nodeId ? found : null;
}

/**
 * Releases the hold of `nodeId`. Returns false if it has none. Throws ClusterError 'unavailable'.
 * @param force also drops the hold that this one replaced
 */
export async function releaseVoterHold(
  store: Pick<Store, 'get' | 'txn'>,
  nodeId: string,
  { force = false } = {},
): Promise<boolean> {
  const kv = await store.get(keys.voterHold);
  const held = holdOf(kv, nodeId);
  if (kv === null || held === null) return false;
  const { replaced } = held;
  const restores = replaced !== undefined && !force && (await store.get(keys.member(nodeId))) !== null;
  const op: Op = restores ? { put: keys.voterHold, value: replaced } : { remove: keys.voterHold };
  return (await store.txn([{ key: keys.voterHold, modRevision: kv.modRevision }], [op])) > 0;
}

/**
 * Releases the hold because an operator states that the voter is permanently lost, or will not stop. This is safe:
 * every quorum check counts a stopped voter as unhealthy. Returns false if there is no hold.
 * @throws ClusterError 'refused' if another node has the hold, or 'unavailable'
 */
export async function forceReleaseVoterHold(store: Pick<Store, 'get' | 'txn'>, nodeId: string): Promise<boolean> {
  if (await releaseVoterHold(store, nodeId, { force: true })) return true;
  const held = await readVoterHold(store);
  if (held === null) return false;
  throw new ClusterError('refused', `${nodeId} does not have the voter hold`, {
    seen: describeVoterHold(held),
    wanted: `${nodeId} to have the voter hold`,
    next: voterHoldRemedy(held),
  });
}

const changeDescriptions: Record<VoterChange, string> = {
  'voter-join': 'is joining as a voter',
  'voter-promote': 'is being promoted to voter',
  'voter-demote': 'is becoming a worker',
  'voter-remove': 'is being removed from the cluster',
};

/** The error that names the holder and explains how the hold ends. */
export function voterHoldError(held: VoterHold, nodeId?: string): ClusterError {
  const change = voterChangeOf(held);
  const what = `${held.nodeId} ${change === null ? 'is out of service for maintenance' : changeDescriptions[change]}`;
  return new ClusterError('quorum-unsafe', what, {
    ...(nodeId === undefined ? {} : { nodeId }),
    seen: describeVoterHold(held),
    wanted: 'no voter hold',
    next: voterHoldRemedy(held),
  });
}

/** "n2 has the voter hold for by-hand-1 since 2026-11-24T16:00:00.000Z" */
export function describeVoterHold({ nodeId, updateId, at }: VoterHold): string {
  return `${nodeId} has the voter hold for ${updateId} since ${at}`;
}

/** What an operator can do to end the hold. */
export function voterHoldRemedy(held: VoterHold): string {
  const { nodeId, kind } = held;
  if (voterChangeOf(held) !== null)
    return 'try again in a moment: the leader finishes or cancels the change after 40 s';
  if (kind === caRotationHold) return `wait until ${nodeId} is back; if it does not return, restart its daemon`;
  if (kind === readvertiseHold) {
    return `wait until ${nodeId} is back; if it does not return, run \`claudecluster node readvertise ADDRESS\` on it again`;
  }
  return (
    `end its trial on ${nodeId}: \`claudecluster node commit\` or \`rollback\`; ` +
    `if ${nodeId} is permanently lost, run on any voter: \`claudecluster node clear-hold ${nodeId}\``
  );
}

export interface RestartHoldDeps {
  store: Store;
  raft: Pick<Raft, 'getPeers'>;
  membership: Pick<Membership, 'getAllNodes'>;
  clock: Pick<Clock, 'wallIso'>;
}

/**
 * Checks the quorum and acquires the hold for a restart. The node's next process releases it once it is healthy
 * (self-maintenance.ts). Returns the Raft peers as they were before.
 * @param nextEtcd the etcd that the voter would start with; undefined if it is not known
 * @param acceptGap the operator accepts the downtime of a cluster with one or two voters
 * @throws ClusterError 'quorum-unsafe' or 'unavailable' if the voter may not restart now
 */
export async function acquireRestartHold(
  { store, raft, membership, clock }: RestartHoldDeps,
  nodeId: string,
  kind: VoterRestart,
  { nextEtcd, acceptGap = false }: { nextEtcd: NextEtcd | undefined; acceptGap?: boolean },
): Promise<RaftPeer[]> {
  const [peers, nodes] = await Promise.all([raft.getPeers(), membership.getAllNodes()]);
  const quorum = quorumWithout({ peers, nodes }, nodeId);
  if (!quorum.safe && !(acceptGap && quorum.voters < 3)) {
    throw new ClusterError('quorum-unsafe', `restarting ${nodeId} would leave no quorum`, {
      nodeId,
      seen: describeQuorum(quorum, nodeId),
      next: 'bring the other voters back first; with one or two voters every restart causes downtime, so add a third',
    });
  }
  requireEtcdRestarts(nodeId, nextEtcd, peers);
  await acquireVoterHold({ store, clock }, nodeId, kind);
  return peers;
}

/** Cancels a restart. After a lost response the node may have the hold, and no next process would release it. */
export async function cancelRestartHold(
  store: Pick<Store, 'get' | 'txn'>,
  nodeId: string,
  kind: VoterRestart,
): Promise<void> {
  const held = await readVoterHold(store);
  if (held?.nodeId === nodeId && held.kind === kind) await releaseVoterHold(store, nodeId);
}
