/**
 * The nodes of the cluster and their status. Follows the member records and the live records in the store, and decides
 * from the time of each node's last heartbeat whether it is online.
 */
import type { z } from 'zod';
import type { KnownNode } from '../../agent/node/cluster-queries.ts';
import { parseAs, parseOrNull } from '../../base/parse-as.ts';
import { withSignals } from '../../base/signals.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Membership, NodeInfo } from '../../ports/membership.ts';
import type { ChangedKey, Changes, Store, Watch } from '../../ports/store.ts';
import { asMember } from './callers.ts';
import { clockDifference, clockSkews } from './clock-skew.ts';
import { type MemberRecord, memberRecordSchema, type NodeRecord, nodeRecordSchema } from './records.ts';

export interface MembershipOptions {
  store: Store;
  clock: Clock;
  logger: Logger;
  /** The view is read again at least this often, ms. */
  heartbeatMs: number;
}

export interface LiveMembership extends Membership {
  /**
   * Starts watching the records. `getAllNodes` also works without it, but then sees heartbeats only when it is called.
   */
  start(): void;
  /** Returns the cached view, for when the store cannot be read. `ageMs` is null before the first read. */
  lastView(): { nodes: NodeInfo[]; ageMs: number | null };
  /** Looks a node up in the cached view, because every RPC needs this. Returns null before the first read. */
  member(nodeId: string): Omit<KnownNode, 'leader'> | null;
  /** Calls the listener with the nodes after each read. Returns an unsubscribe function. */
  onChange(listener: (nodes: readonly NodeInfo[]) => void): () => void;
  stop(): Promise<void>;
}

/**
 * The listeners of a read visit every node. If a large cluster were read at each change, a thousand workers that attach
 * would keep the voter too busy to renew its lease (P12). `getAllNodes` does not wait for this pause.
 */
const restAfterRead = (members: number): number => Math.floor(members / 100) * 25;

/** Polls that coincide share a read of this age, ms. */
const samePollMs = 50;

export function createMembership(options: MembershipOptions): LiveMembership {
  const { store, clock, logger, heartbeatMs } = options;
  const stopping = new AbortController();
  const listeners = new Set<(nodes: readonly NodeInfo[]) => void>();
  const records = createRecordReader(options);
  let view: View | null = null;
  let running: Promise<void> = Promise.resolve();
  let wake = new AbortController();

  const refresh = sharedRead(async () => {
    const next = await records.read();
    view = next;
    const nodes = listeners.size === 0 ? [] : records.nodesOf(next);
    for (const listener of listeners) listener(nodes);
    return next;
  });

  const read = async (kind?: 'poll'): Promise<View> => {
    if (kind !== 'poll') return refresh();
    if (view !== null && clock.nowMs() - view.readAtMs < samePollMs) return view;
    return refresh.running() ?? refresh();
  };

  const follow = async (): Promise<void> => {
    const watches: Watch[] = [];
    const hint = (): void => wake.abort();
    // Every voter hears every heartbeat, and a read for each would be most of an idle voter's work.
    const nodeHint = (changed?: ChangedKey[]): void => {
      if (changed?.every(({ value }) => view !== null && records.noteHeartbeat(view, value)) !== true) hint();
    };
    while (!stopping.signal.aborted) {
      const isPoll = watches.length === 2 && !wake.signal.aborted;
      wake = new AbortController();
      try {
        if (watches.length === 0) watches.push(await store.watch(keys.nodes, nodeHint));
        if (watches.length === 1) watches.push(await store.watch(keys.members, hint));
        await read(isPoll ? 'poll' : undefined);
      } catch (thrown) {
        logger.debug({ error: asClusterError(thrown).message }, 'cannot read the membership');
      }
      const restMs = Math.min(restAfterRead(view?.members.size ?? 0), heartbeatMs);
      if (restMs > 0) await clock.sleep(restMs, stopping.signal);
      await withSignals([wake.signal, stopping.signal], (signal) => clock.sleep(heartbeatMs - restMs, signal, 'poll'));
    }
    await Promise.all(watches.map((watch) => watch.close()));
  };

  return {
    start() {
      running = follow();
    },
    getAllNodes: async (kind) => records.nodesOf(await read(kind)),
    lastView: () => ({
      nodes: view ? records.nodesOf(view) : [],
      ageMs: view ? clock.nowMs() - view.readAtMs : null,
    }),
    member: (nodeId) => (view === null ? null : asMember(view.members.get(nodeId))),
    onChange(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    async stop() {
      stopping.abort();
      await running;
    },
  };
}

export interface View {
  members: Records<MemberRecord>;
  records: Records<NodeRecord>;
  readAtMs: number;
}

export interface RecordReader {
  read(): Promise<View>;
  /** Counts the node as seen now, if this record differs from the view's only by a later heartbeat. Otherwise false. */
  noteHeartbeat(view: View, text: string): boolean;
  /** Returns every node of a view, with its status as of now. */
  nodesOf(view: View): NodeInfo[];
}

const isAttached = ({ via }: NodeRecord): boolean => via !== undefined;

export function createRecordReader(deps: { store: Store; clock: Clock; logger: Logger }): RecordReader {
  const { clock, store } = deps;
  const members = followRecords({ ...deps, prefix: keys.members, schema: memberRecordSchema });
  /** The last heartbeat of each node that `noteHeartbeat` has parsed. The next read usually finds the same text. */
  const heard = new Map<string, { text: string; record: NodeRecord }>();
  const parsed = (nodeId: string, text: string): NodeRecord | undefined => {
    const last = heard.get(nodeId);
    heard.delete(nodeId);
    return last?.text === text ? last.record : undefined;
  };
  const records = followRecords({ ...deps, prefix: keys.nodes, schema: nodeRecordSchema, parsed });
  const sightings = new Map<string, Sighting>();

  /** Between changes of its record, a worker counts as seen at each heartbeat of its voter. */
  const recordSightings = (live: Records<NodeRecord>, atMs: number): void => {
    const records = [...live.values()].filter((one) => one !== null);
    // Process voters first, because their workers depend on them.
    const wall = clock.wallIso();
    for (const record of records.sort((one, two) => +isAttached(one) - +isAttached(two))) {
      const { nodeId, incarnation, seq, via } = record;
      const last = sightings.get(nodeId);
      const isNew = last?.incarnation !== incarnation || last.seq < seq;
      const heardMs = via !== undefined && live.get(via) ? (sightings.get(via)?.atMs ?? 0) : 0;
      if (isNew) sightings.set(nodeId, { incarnation, seq, atMs, clockMs: clockDifference(record.wall, wall) });
      else last.atMs = Math.max(last.atMs, heardMs);
    }
  };

  return {
    async read() {
      const queries = [members.query(), records.query()];
      const [ofMembers, ofNodes] = (await store.changesOf(queries)) as [Changes, Changes];
      const [all, live] = await Promise.all([members.take(ofMembers), records.take(ofNodes)]);
      const readAtMs = clock.nowMs();
      recordSightings(live, readAtMs);
      return { members: all, records: live, readAtMs };
    },
    noteHeartbeat(view, text) {
      const record = parseOrNull(text, nodeRecordSchema);
      if (record === null) return false;
      const { nodeId, incarnation, seq, wall } = record;
      const known = view.records.get(nodeId);
      if (!known || seq <= (sightings.get(nodeId)?.seq ?? 0)) return false;
      heard.set(nodeId, { text, record });
      if (JSON.stringify({ ...record, seq: known.seq, wall: known.wall }) !== JSON.stringify(known)) return false;
      sightings.set(nodeId, { incarnation, seq, atMs: clock.nowMs(), clockMs: clockDifference(wall, clock.wallIso()) });
      return true;
    },
    nodesOf(view) {
      const nowMs = clock.nowMs();
      const present = [...view.records].flatMap(([nodeId, record]) => (record === null ? [] : [nodeId]));
      const clocks = [...sightings].flatMap(([nodeId, { clockMs }]) =>
        clockMs === undefined ? [] : [[nodeId, clockMs] as const],
      );
      const live = [...view.records.values()].filter((one) => one !== null);
      const skews = clockSkews(live, new Map(clocks));
      const ids = [...new Set([...view.members.keys(), ...present])].sort();
      return ids.map((nodeId) => {
        const record = view.records.get(nodeId) ?? undefined;
        // A node with a damaged member record still belongs to the cluster, and must still count for the quorum.
        const known = view.members.get(nodeId);
        const member = known === null ? damagedMember(nodeId, record) : known;
        const voter = record?.via === undefined ? undefined : (view.records.get(record.via) ?? null);
        return nodeInfoOf(
          { nodeId, member, record, voter, sighting: sightings.get(nodeId), clockAheadMs: skews.get(nodeId) },
          nowMs,
        );
      });
    },
  };
}

export interface FollowDeps<T extends { nodeId: string }> {
  store: Pick<Store, 'changes'>;
  logger: Logger;
  prefix: string;
  schema: z.ZodType<T>;
  /** Returns the record if the caller has parsed this text already. */
  parsed?(nodeId: string, text: string): T | undefined;
}

/** Records by nodeId. null stands for an invalid record. */
export type Records<T> = ReadonlyMap<string, T | null>;

/**
 * Follows the records below one prefix incrementally, so the cost grows with the changes and not with the cluster
 * (P12). If the store counts fewer records than are known, some were deleted, and all are read again.
 */
function followRecords<T extends { nodeId: string }>(deps: FollowDeps<T>) {
  const { store, logger, prefix, schema } = deps;
  let known: Records<T> = new Map();
  let since = 0;
  const warned = new Map<string, string>();

  const parse = (nodeId: string, text: string): T | null => {
    const value = deps.parsed?.(nodeId, text);
    const parsed = value === undefined ? parseAs(text, schema) : { value };
    if ('value' in parsed && parsed.value.nodeId === nodeId) {
      warned.delete(nodeId);
      return parsed.value;
    }
    const problem = 'problem' in parsed ? parsed.problem : `it names ${parsed.value.nodeId}`;
    // Once per problem: a record may be written every heartbeat.
    if (warned.get(nodeId) !== problem) logger.warn({ nodeId, prefix, problem }, 'record cannot be used');
    warned.set(nodeId, problem);
    return null;
  };

  const merge = (before: Records<T>, { changed }: Changes): Records<T> => {
    if (changed.length === 0) return before;
    const entries = changed.map(({ key, value }): [string, T | null] => {
      const nodeId = key.slice(prefix.length);
      return [nodeId, parse(nodeId, value)];
    });
    return new Map([...before, ...entries]);
  };

  return {
    /** Returns the store query whose result `take` expects. */
    query: () => ({ prefix, since }),
    /** Applies the changes and returns all records. Calls must not overlap. Throws ClusterError 'unavailable'. */
    async take(delta: Changes): Promise<Records<T>> {
      const merged = merge(known, delta);
      // A store that was restored from a backup continues from an earlier revision.
      const isComplete = merged.size === delta.count && delta.revision >= since;
      const all = isComplete ? delta : await store.changes(prefix, 0);
      known = isComplete ? merged : merge(new Map(), all);
      since = all.revision;
      return known;
    },
  };
}

/** When this observer last saw the node's heartbeat change. Uses only the observer's clock. */
export interface Sighting {
  incarnation: string;
  seq: number;
  /** For an attached worker: the later of its own last change and its voter's last heartbeat. */
  atMs: number;
  /** The node's clock minus the observer's, at the time of reading. */
  clockMs?: number | undefined;
}

/** Everything that the observer knows about one node. */
export interface NodeFacts {
  nodeId: string;
  member: MemberRecord | undefined;
  record: NodeRecord | undefined;
  /** The record of the worker's voter. null if it is gone; undefined if the node writes its own record. */
  voter: NodeRecord | null | undefined;
  sighting: Sighting | undefined;
  /** The result of `clockSkews` for this node. */
  clockAheadMs?: number | undefined;
}

/** One node as an observer sees it at `nowMs`. Pure. */
function nodeInfoOf(of: NodeFacts, nowMs: number): NodeInfo {
  const { nodeId, member, record, voter, sighting, clockAheadMs } = of;
  const lastSeenMsAgo = sighting ? nowMs - sighting.atMs : null;
  // An attached worker's record is written only when it changes, so its voter's heartbeats count instead.
  const heartbeatRecord = voter === undefined ? record : voter;
  // A lease can outlive the heartbeats (a full store, a hung daemon). Such a node is offline.
  const staleMs = heartbeatRecord ? Math.max(heartbeatRecord.leaseMs, 3 * heartbeatRecord.heartbeatMs) : 0;
  const live = record && heartbeatRecord && lastSeenMsAgo !== null && lastSeenMsAgo <= staleMs ? record : null;
  const known = record ?? member;
  const approved = member?.approved ?? false;
  // This runs for every node at every read, so it builds one object and spreads none.
  const info: NodeInfo = {
    nodeId,
    address: known?.address ?? '',
    role: known?.role ?? 'voter',
    lastSeen: sighting?.atMs ?? null,
    lastSeenMsAgo,
    protocol: known?.protocol ?? { min: 0, max: 0 },
    status: approved ? (live?.status ?? 'offline') : 'pending_approval',
    incarnation: live?.incarnation ?? '',
    heartbeatSeq: live?.seq ?? 0,
    release: live ? live.release : (member?.release ?? null),
    trial: live?.trial ?? null,
  };
  if (!live && member?.contract !== undefined) info.lastContract = member.contract;
  const { publicAddresses, proxy } = known?.ingress ?? {};
  if (publicAddresses !== undefined) info.publicAddresses = publicAddresses;
  if (proxy !== undefined) info.proxy = proxy;
  if (!live) return info;
  if (live.damaged === true) info.damaged = true;
  if (live.via !== undefined) info.via = live.via;
  if (live.healthy !== undefined) info.healthy = live.healthy;
  if (live.services !== undefined) info.services = live.services;
  if (live.lowDisks?.length) info.lowDisks = live.lowDisks;
  if (live.pressures?.length) info.pressures = live.pressures;
  if (live.rebootNeed) info.rebootNeed = live.rebootNeed;
  if (live.host !== undefined) info.host = live.host;
  if (live.supervisorContract !== undefined) info.supervisorContract = live.supervisorContract;
  if (live.platform !== undefined) info.platform = live.platform;
  if (live.pushBytesMax !== undefined) info.pushBytesMax = live.pushBytesMax;
  if (live.certificate !== undefined) info.certificate = live.certificate;
  if (clockAheadMs !== undefined) info.clockAheadMs = clockAheadMs;
  return info;
}

function damagedMember(nodeId: string, record: NodeRecord | undefined): MemberRecord {
  const { address = '', role = 'voter', protocol = { min: 0, max: 0 } } = record ?? {};
  return { nodeId, address, role, approved: true, protocol, release: null };
}

/** Lets concurrent callers share one read, but only a read that began after their call. */
function sharedRead<T>(read: () => Promise<T>) {
  let reading: Promise<T> | null = null;
  let next: Promise<T> | null = null;
  const shared = (): Promise<T> => {
    if (!reading) {
      reading = read().finally(() => {
        reading = null;
      });
      return reading;
    }
    next ??= reading
      .catch(() => undefined)
      .then(() => {
        next = null;
        return shared();
      });
    return next;
  };
  return Object.assign(shared, { running: (): Promise<T> | null => reading });
}
