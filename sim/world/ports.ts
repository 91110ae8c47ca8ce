/** The ports of one process of the simulated cluster: its clock, its log, its view of the members and of the Raft group. */

import type { NodeCommandDeps } from '../../src/agent/node/in-cluster.ts';
import { parseAs } from '../../src/base/parse-as.ts';
import { keys } from '../../src/base/store-keys.ts';
import type { LeadershipHandle } from '../../src/cluster/leadership/leadership.ts';
import { type NodeRecord, nodeRecordSchema } from '../../src/cluster/members/records.ts';
import { quorumCheck } from '../../src/cluster/quorum-check.ts';
import { ClusterError } from '../../src/errors.ts';
import type { Clock } from '../../src/ports/clock.ts';
import type { Logger } from '../../src/ports/logger.ts';
import type { Membership, NodeInfo } from '../../src/ports/membership.ts';
import type { Raft, RaftPeer } from '../../src/ports/raft.ts';
import type { Store } from '../../src/ports/store.ts';
import { isInternalErrorLog } from './product-messages.ts';
import { countCall, type Proc } from './scheduler.ts';
import { readBack } from './texts.ts';
import type { Host, World } from './types.ts';

export const wallStart = Date.UTC(2026, 0, 1);

export function clockOf(
  world: Pick<World, 'sched' | 'random'>,
  host: Pick<Host, 'bootedAtMs' | 'wallOffsetMs'>,
  proc: Proc,
): Clock {
  const { sched } = world;
  return {
    nowMs: () => 1_000 + sched.now() - host.bootedAtMs,
    wallIso: () => isoOf(wallStart + sched.now() + host.wallOffsetMs),
    randomId: (bytes) => world.random.hex(bytes),
    sleep: (ms, signal) =>
      new Promise((resolve) => {
        if (signal?.aborted === true) return resolve();
        let over = false;
        const end = (): void => {
          if (over) return;
          over = true;
          signal?.removeEventListener('abort', wake);
          resolve();
        };
        // Wake in an event of the sleeping process, because another process may abort the signal.
        const wake = (): void => {
          sched.cancel(timer);
          sched.after(proc, 0, end);
        };
        signal?.addEventListener('abort', wake, { once: true });
        const timer = sched.after(proc, Math.ceil(ms), end);
      }),
  };
}

let lastIsoMs = Number.NaN;
let lastIso = '';

/** Cached, because it is read several times at the same virtual time. */
function isoOf(ms: number): string {
  if (ms !== lastIsoMs) lastIso = new Date(ms).toISOString();
  lastIsoMs = ms;
  return lastIso;
}

const quiet = (): void => undefined;

/** Writes only warnings and errors to the trace; the update record shows the rest. */
export function loggerOf(world: World, name: string): Logger {
  const log = (fields: object, message: string): void => {
    const { step, seen, error, err, raftLeader, why } = fields as Record<string, unknown>;
    const detail =
      step ?? seen ?? error ?? (err as { message?: string } | undefined)?.message ?? raftLeader ?? why ?? '';
    world.trace.line(`${name}: ${message} ${detail}`);
    // Even a transient internal error is a violation unless it was injected.
    if (isInternalErrorLog(message) && world.ownFault === '') world.violate('record', `${name}: ${message}: ${detail}`);
  };
  const logger: Logger = { debug: quiet, info: log, warn: log, error: log, child: () => logger };
  return logger;
}

export function membershipOf(world: World, store: Store): Membership {
  return {
    getAllNodes: async () => {
      const records = new Map<string, string>();
      for (const kv of await store.list(keys.nodes)) records.set(kv.key, kv.value);
      return world.hosts.map((host) => nodeInfo(world, host, records));
    },
  };
}

/** A node's record as a heartbeat writes it. */
export type BeatRecord = NodeRecord & { writtenMs: number };

const keyOf = ({ id }: Host): string => keys.node(id);

/** The time of the last stored heartbeat. An attached worker uses that of its voter, as in the real membership. */
function lastWrittenMs(record: BeatRecord, records: Map<string, string>): number {
  if (record.via === undefined) return record.writtenMs;
  const voter = records.get(keys.node(record.via));
  return voter === undefined ? Number.NEGATIVE_INFINITY : (readRecord(voter)?.writtenMs ?? Number.NEGATIVE_INFINITY);
}

function nodeInfo(world: World, host: Host, records: Map<string, string>): NodeInfo {
  const { id: nodeId, address, role } = host;
  const text = records.get(keyOf(host));
  const record = text === undefined ? null : readRecord(text);
  const protocol = record?.protocol ?? protocolOf(world, host);
  if (record === null) {
    const gone = { status: 'offline', lastSeen: null, lastSeenMsAgo: null, incarnation: '', heartbeatSeq: 0 } as const;
    return { nodeId, address, role, protocol, release: null, trial: null, ...gone };
  }
  const writtenMs = lastWrittenMs(record, records);
  const lastSeenMsAgo = world.sched.now() - writtenMs;
  const stale = lastSeenMsAgo > Math.max(world.leaseMs, 3 * world.heartbeatMs);
  return {
    nodeId,
    address,
    role,
    protocol,
    status: stale ? 'offline' : record.status,
    lastSeen: writtenMs,
    lastSeenMsAgo,
    incarnation: stale ? '' : record.incarnation,
    heartbeatSeq: stale ? 0 : record.seq,
    release: record.release,
    trial: record.trial,
    ...(record.via === undefined ? {} : { via: record.via }),
    ...(record.damaged === true ? { damaged: true } : {}),
    ...(stale || record.healthy === undefined ? {} : { healthy: record.healthy }),
  };
}

/** Caches the records of this run, parsed with this version's schema. */
const read = new Map<string, BeatRecord | null>();

/** null: this version cannot use it, as src/cluster/members/membership.ts has it. */
function readRecord(text: string): BeatRecord | null {
  if (!globalThis.simMixed) return readBack(text) as BeatRecord;
  const known = read.get(text);
  if (known !== undefined) return known;
  const parsed = parseAs(text, nodeRecordSchema);
  const record = 'value' in parsed ? (parsed.value as BeatRecord) : null;
  if (read.size > 200) read.clear();
  read.set(text, record);
  return record;
}

/** Based on the release at the node's last start, like its member entry, which remains while the node is down. */
function protocolOf(world: World, host: Host): NodeInfo['protocol'] {
  return world.sideOf(host.ranLast).protocol;
}

/** Polls every member. An unreachable member costs the full timeout. */
export async function pollPeers(world: World, proc: Proc): Promise<RaftPeer[]> {
  const { group, net, sched } = world;
  countCall(proc);
  const reached = (id: string): boolean => net.both(proc.hostId, id) && !net.lost();
  const answers = new Map(group.members.map(({ id }) => [id, reached(id)]));
  const slow = group.members.some(({ id, frozenUntil }) => !answers.get(id) || frozenUntil > sched.now());
  return sched.later(proc, slow ? 1_000 : net.latencyMs() + net.latencyMs(), () =>
    group.members.map(({ id: nodeId, kind, ...member }): RaftPeer => {
      const up = member.up && member.frozenUntil <= sched.now() && answers.get(nodeId) === true;
      const reason = !up ? 'does not answer' : group.serves(nodeId) ? '' : 'it sees no Raft leader';
      const isRaftLeader = up && group.leader === nodeId;
      const appliedIndex = up ? group.index() - group.lag(nodeId) : null;
      return { nodeId, memberId: nodeId, kind, healthy: reason === '', appliedIndex, isRaftLeader, reason };
    }),
  );
}

function moveRaftLeaderOf(world: World, proc: Proc): Raft['moveRaftLeader'] {
  const { group, sched, net } = world;
  return (to) => {
    countCall(proc);
    return sched.later(proc, net.latencyMs() + net.latencyMs(), () => {
      if (group.leader === null || !net.both(proc.hostId, group.leader) || !group.transfer(to)) {
        throw new ClusterError('unavailable', `the Raft leader did not move to ${to}`);
      }
    });
  };
}

export function raftOf(world: World, proc: Proc, leadership: LeadershipHandle): Raft {
  const { group } = world;
  return {
    getPeers: async () => {
      if (world.ownFault === 'look') throw new TypeError('peers.nobody is not a function');
      return pollPeers(world, proc);
    },
    term: async () => group.term,
    isLeader: () => leadership.isLeader(),
    leadership: () => leadership.leadership(),
    moveRaftLeader: moveRaftLeaderOf(world, proc),
    handOver: (to) => leadership.handOver(to),
  };
}

export function quorumCheckOf(world: World, host: Host, proc: Proc, store: Store): NodeCommandDeps['quorumCheck'] {
  const raft = { getPeers: () => pollPeers(world, proc), moveRaftLeader: moveRaftLeaderOf(world, proc) };
  const deps = { store, raft, clock: clockOf(world, host, proc) };
  return (asked) => quorumCheck(deps, host.id, asked);
}
