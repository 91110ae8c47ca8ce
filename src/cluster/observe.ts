/**
 * Gathers everything that may influence a decision into one plain value (docs/internals/architecture.md).
 * Heartbeat counts and lag history are kept only in this leader's memory. The next leader starts from zero, which
 * costs a few heartbeats and can only make it more careful.
 */

import pMap from 'p-map';
import { asClusterError } from '../errors.ts';
import type { ClientPool, NodeHealth } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { Membership, NodeInfo } from '../ports/membership.ts';
import type { Raft, RaftPeer } from '../ports/raft.ts';
import { inFlightPhases } from '../rollout/record.ts';
import { verifyNode } from './execute.ts';
import type { NodeObservation, Observation } from './update/observation.ts';
import type { NodeTask, UpdateRecord } from './update/record.ts';

export interface ObserverDeps {
  membership: Membership;
  raft: Raft;
  clientPool: ClientPool;
  clock: Clock;
  selfNodeId: string;
  /** The cluster's membership heartbeat, ms. */
  heartbeatMs: number;
}

interface FirstHealthy {
  incarnation: string;
  /** The heartbeatSeq when this incarnation was first seen healthy, or null if its record has not been seen yet. */
  baseSeq: number | null;
  /** When it was first seen healthy, by the monotonic clock. */
  atMs: number;
}

export interface Observer {
  /**
   * Polls all nodes, or only those that `select` returns. The others are described by their membership records (P12).
   * `waits` has the leader's timers. With `mayReuse`, the Raft group may be described as it was a moment ago.
   */
  observe(
    waits: Record<string, number>,
    select?: (infos: NodeInfo[]) => ReadonlySet<string>,
    mayReuse?: (peers: RaftPeer[]) => boolean,
  ): Promise<Observation>;
}

/** How long the answers of the Raft group may be reused, ms. */
const peersMaxAgeMs = 5_000;

/** Returns the remaining lifetime of the node's certificate. Certificates expire by the wall clock. */
function certificateAt({ certificate }: NodeInfo, clock: Clock): Pick<NodeObservation, 'certificate'> {
  if (certificate === undefined) return {};
  const leftMs = Date.parse(certificate.until) - Date.parse(clock.wallIso());
  return { certificate: { leftMs, lifeMs: certificate.lifeMs } };
}

export function createObserver(deps: ObserverDeps): Observer {
  const healthySince = new Map<string, FirstHealthy>();
  const lags = new Map<string, { lag: number; atMs: number }>();
  let last = { peers: [] as RaftPeer[], atMs: Number.NEGATIVE_INFINITY };

  /** Counts the heartbeats of the current incarnation since it first reported healthy (P4). */
  const countHeartbeats = (info: NodeInfo, health: NodeHealth | null): number => {
    // A node sends an extra heartbeat as soon as it becomes healthy. The count starts there (P4).
    if (health === null || !health.healthy || info.healthy === false || info.status === 'offline') {
      healthySince.delete(info.nodeId);
      return 0;
    }
    const seq = info.incarnation === health.incarnation ? info.heartbeatSeq : null;
    const seen = healthySince.get(info.nodeId);
    if (seen === undefined || seen.incarnation !== health.incarnation) {
      healthySince.set(info.nodeId, { incarnation: health.incarnation, baseSeq: seq, atMs: deps.clock.nowMs() });
      return 0;
    }
    // The voter of an idle worker receives its heartbeats but does not store them, so count by elapsed time.
    const isIdle = info.via !== undefined && info.trial === null && health.trial === null && info.status === 'active';
    if (isIdle && seq !== null) return Math.floor((deps.clock.nowMs() - seen.atMs) / deps.heartbeatMs);
    if (seen.baseSeq === null) seen.baseSeq = seq;
    return seq === null || seen.baseSeq === null ? 0 : Math.max(0, seq - seen.baseSeq);
  };

  /** Returns the lag in entries and the ms since it last decreased. Both are null for a worker or if unknown. */
  const measureLag = (nodeId: string, peers: RaftPeer[], nowMs: number) => {
    const lag = lagOf(nodeId, peers);
    if (lag === null) {
      lags.delete(nodeId);
      return { lag: null, stillMs: null };
    }
    const before = lags.get(nodeId);
    if (before === undefined || lag < before.lag || lag === 0) lags.set(nodeId, { lag, atMs: nowMs });
    return { lag, stillMs: nowMs - (lags.get(nodeId)?.atMs ?? nowMs) };
  };

  return {
    observe: async (waits, select, mayReuse) => {
      const beganMs = deps.clock.nowMs();
      const isReused = beganMs - last.atMs < peersMaxAgeMs && mayReuse?.(last.peers) === true;
      const [infos, peers, leadership] = await Promise.all([
        deps.membership.getAllNodes(),
        isReused ? last.peers : deps.raft.getPeers(),
        deps.raft.leadership(),
      ]);
      if (!isReused) last = { peers, atMs: beganMs };
      const asked = select?.(infos) ?? new Set(infos.map(({ nodeId }) => nodeId));
      const results = await pollHealth(
        deps,
        infos.filter(({ nodeId }) => asked.has(nodeId)),
      );
      const nowMs = deps.clock.nowMs();
      const nodes = infos.map((info): NodeObservation => {
        const { health, healthError } = results.get(info.nodeId) ?? { health: null, healthError: 'not polled' };
        const { lag, stillMs } = measureLag(info.nodeId, peers, nowMs);
        return {
          nodeId: info.nodeId,
          address: info.address,
          role: info.role,
          status: info.status,
          lastSeenMsAgo: info.lastSeenMsAgo,
          protocol: info.protocol,
          release: info.release,
          trial: info.trial,
          ...(info.healthy === undefined ? {} : { saysHealthy: info.healthy }),
          ...(info.host === undefined ? {} : { host: info.host }),
          ...certificateAt(info, deps.clock),
          ...(info.clockAheadMs === undefined ? {} : { clockAheadMs: info.clockAheadMs }),
          asked: asked.has(info.nodeId),
          health,
          healthError,
          heartbeats: countHeartbeats(info, health),
          lag,
          lagStandsStillMs: stillMs,
        };
      });
      return {
        self: deps.selfNodeId,
        epoch: leadership.leader === deps.selfNodeId && deps.raft.isLeader() ? leadership.epoch : 0,
        nodes,
        peers,
        ...(isReused ? { isPartlyOld: true } : {}),
        raftLeader: peers.find((peer) => peer.isRaftLeader)?.nodeId ?? null,
        heartbeatMs: deps.heartbeatMs,
        waits,
      };
    },
  };
}

/**
 * Whether these answers of the Raft group can delay no step. A trial ends only after its voter has caught up, so a
 * member that is unhealthy or behind must be asked again. A restart and a transfer end regardless of the group.
 */
export function delayNothing(record: UpdateRecord, peers: readonly RaftPeer[]): boolean {
  const isCaughtUp = ({ nodeId, healthy }: RaftPeer): boolean =>
    healthy && (lagOf(nodeId, peers) ?? Number.POSITIVE_INFINITY) <= record.options.maxLagEntries;
  const restarts = record.tasks.filter(({ phase }) => phase === 'activating').map(({ nodeId }) => nodeId);
  return peers.length > 0 && peers.every((peer) => isCaughtUp(peer) || restarts.includes(peer.nodeId));
}

type MembershipView = Pick<NodeInfo, 'nodeId' | 'role' | 'status' | 'release' | 'trial' | 'healthy'>;

/** Maximum number of suspect nodes per poll. A failed network switch may cut off hundreds. */
const maxSuspects = 8;

/**
 * Returns the nodeIds to poll during an update (P12): voters, nodes in flight, and nodes whose membership record
 * contradicts the update's. Nodes in `underWay` are running a command and are skipped, because a failed health check
 * would close their connection. While a voter restarts or is on trial, the next step depends on no other node's health,
 * unless nodes are still to be staged.
 */
export function nodesToPoll(record: UpdateRecord, nodes: MembershipView[], underWay: ReadonlySet<string>): Set<string> {
  const tasks = new Map(record.tasks.map((task) => [task.nodeId, task])); // A node's latest task wins.
  const onTrial = record.tasks.find(
    ({ role, phase }) => role === 'voter' && (phase === 'activating' || phase === 'trial'),
  );
  if (onTrial !== undefined && record.tasks.every(({ phase }) => phase !== 'pending')) return new Set([onTrial.nodeId]);
  const asked = new Set<string>();
  let suspects = 0;
  for (const node of nodes) {
    if (underWay.has(node.nodeId)) continue;
    const task = tasks.get(node.nodeId);
    if (node.role === 'voter' || (task !== undefined && inFlightPhases.includes(task.phase))) asked.add(node.nodeId);
    else if (task?.phase === 'committed' && isSuspect(node, task) && suspects < maxSuspects) {
      suspects += 1;
      asked.add(node.nodeId);
    }
  }
  return asked;
}

/** Whether a committed node is unhealthy or runs another release. It may have rolled back automatically. */
function isSuspect({ status, release, trial, healthy }: MembershipView, { to }: NodeTask): boolean {
  if (status === 'offline' || healthy === false) return true;
  return trial === null && release !== null && release.buildHash !== to;
}

/** Timeout of one health check, ms. */
const healthCheckTimeoutMs = 2_000;
/** A health check older than this is repeated before the leader decides, ms. */
const healthMaxAgeMs = 500;
const recheckTimeoutMs = 1_000;

/** Maximum number of concurrent health checks. */
const healthCheckConcurrency = 64;

interface HealthResult {
  health: NodeHealth | null;
  healthError: string;
}

/**
 * Returns the health of each node, by nodeId. If a slow node delays the round, the responding nodes are polled again: a
 * node must not be committed because it was healthy two seconds ago (P4).
 */
async function pollHealth(
  deps: { clientPool: ClientPool; clock: Clock },
  infos: NodeInfo[],
): Promise<Map<string, HealthResult>> {
  const beganMs = deps.clock.nowMs();
  const results = new Map<string, HealthResult>();
  const check = (timeoutMs: number) => async (info: NodeInfo) => {
    results.set(info.nodeId, await checkNodeHealth(deps.clientPool, info, timeoutMs));
  };
  await pMap(infos, check(healthCheckTimeoutMs), { concurrency: healthCheckConcurrency });
  if (deps.clock.nowMs() - beganMs <= healthMaxAgeMs) return results;
  const answered = infos.filter(({ nodeId }) => results.get(nodeId)?.health !== null);
  await pMap(answered, check(recheckTimeoutMs), { concurrency: healthCheckConcurrency });
  return results;
}

async function checkNodeHealth(clientPool: ClientPool, info: NodeInfo, timeoutMs: number): Promise<HealthResult> {
  if (info.status === 'pending_approval') return { health: null, healthError: 'pending approval' };
  try {
    return {
      health: await clientPool.getConnection(info.address, info.nodeId).healthCheck(timeoutMs),
      healthError: '',
    };
  } catch (thrown) {
    // A stale channel would respond late, so the next health check reconnects.
    clientPool.closeConnection(info.address);
    return { health: null, healthError: asClusterError(thrown).message };
  }
}

/** Returns the number of Raft entries that the voter has yet to apply, or null for a worker or if unknown. */
export function lagOf(nodeId: string, peers: readonly RaftPeer[]): number | null {
  const leader = peers.find((peer) => peer.isRaftLeader);
  const peer = peers.find((one) => one.nodeId === nodeId);
  if (peer?.appliedIndex == null || leader?.appliedIndex == null) return null;
  return Math.max(0, leader.appliedIndex - peer.appliedIndex);
}

/** A verification older than this is repeated, ms. */
const verificationMaxAgeMs = 3_600_000;

export interface VerificationResults {
  /** Number of nodes that were asked to verify. The result is in their next health report. */
  asked: number;
  /** The reason why a verification could not run, by nodeId. */
  failed: Record<string, string>;
}

/**
 * Observes the cluster after every node has verified its rollback target (P7). Also returns the nodes that could not.
 */
export async function observeVerified(
  observer: Observer,
  clientPool: ClientPool,
): Promise<{ observation: Observation; unverified: VerificationResults['failed'] }> {
  const observation = await observer.observe({});
  const { asked, failed: unverified } = await verifyRollbackTargets(observation.nodes, clientPool);
  return { observation: asked === 0 ? observation : await observer.observe({}), unverified };
}

/**
 * Runs `node verify` concurrently on the nodes that have not verified within the last hour. Never rejects.
 */
export async function verifyRollbackTargets(
  nodes: NodeObservation[],
  clientPool: ClientPool,
): Promise<VerificationResults> {
  const stale = nodes.filter(({ health }) => {
    if (health === null || health.trial !== null) return false;
    return health.lastLookMsAgo === null || health.lastLookMsAgo > verificationMaxAgeMs;
  });
  const failed: VerificationResults['failed'] = {};
  await Promise.all(
    stale.map(async (node) => {
      try {
        await verifyNode(clientPool, node);
      } catch (thrown) {
        const error = asClusterError(thrown);
        // After 'verify-failed' the verification did run, and the health report shows the damage.
        if (error.code !== 'verify-failed') failed[node.nodeId] = error.message;
      }
    }),
  );
  return { asked: stale.length, failed };
}
