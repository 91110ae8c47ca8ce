/** Gathers everything that may influence a decision into one plain value (docs/architecture.md). */
import type { ClientPool, NodeHealth } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { Membership, NodeInfo } from '../ports/membership.ts';
import type { Raft } from '../ports/raft.ts';
import { createLagWatch } from './lag.ts';
import { lookAfresh } from './look-afresh.ts';
import type { NodeObservation, Observation } from './update/observation.ts';

export interface ObserverDeps {
  membership: Membership;
  raft: Raft;
  clientPool: ClientPool;
  clock: Clock;
  selfNodeId: string;
  /** The cluster's membership heartbeat, ms. */
  heartbeatMs: number;
}

interface Seen {
  incarnation: string;
  /** The heartbeatSeq when this incarnation was first seen healthy, or null if its record has not been seen yet. */
  baseSeq: number | null;
  /** When it was first seen healthy, by the monotonic clock. */
  atMs: number;
}

export interface Observer {
  /**
   * Polls all nodes, or only those that `whom` returns. The others are described by their membership records (P12).
   * `waits` has the leader's timers.
   */
  observe(waits: Record<string, number>, whom?: (infos: NodeInfo[]) => ReadonlySet<string>): Promise<Observation>;
}

/** Returns the remaining lifetime of the node's certificate. Certificates expire by the wall clock. */
function certificateAt({ certificate }: NodeInfo, clock: Clock): Pick<NodeObservation, 'certificate'> {
  if (certificate === undefined) return {};
  const leftMs = Date.parse(certificate.until) - Date.parse(clock.wallIso());
  return { certificate: { leftMs, lifeMs: certificate.lifeMs } };
}

export function createObserver(deps: ObserverDeps): Observer {
  const healthySince = new Map<string, Seen>();
  const lags = createLagWatch();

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

  return {
    observe: async (waits, whom) => {
      const [infos, peers, leadership] = await Promise.all([
        deps.membership.getAllNodes(),
        deps.raft.getPeers(),
        deps.raft.leadership(),
      ]);
      const asked = whom?.(infos) ?? new Set(infos.map(({ nodeId }) => nodeId));
      const looks = await lookAfresh(
        deps,
        infos.filter(({ nodeId }) => asked.has(nodeId)),
      );
      const nowMs = deps.clock.nowMs();
      const nodes = infos.map((info): NodeObservation => {
        const { health, healthError } = looks.get(info.nodeId) ?? { health: null, healthError: 'not polled' };
        const { lag, stillMs } = lags.measure(info.nodeId, peers, nowMs);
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
          ...(info.needsVoter === true ? { needsVoter: true } : {}),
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
        raftLeader: peers.find((peer) => peer.isRaftLeader)?.nodeId ?? null,
        heartbeatMs: deps.heartbeatMs,
        waits,
      };
    },
  };
}
