/**
 * The leader repairs a damaged release by staging it again from a node with an intact copy. It does so even during an
 * update: staging disturbs nothing, and until then the node has no reliable rollback target (P7). A release on trial is
 * not repaired, because a release that changes its own files must fail its trial.
 */
import { asClusterError } from '../../errors.ts';
import type { ClientPool } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Membership, NodeInfo } from '../../ports/membership.ts';
import type { Raft } from '../../ports/raft.ts';
import { runVerb } from '../run-verb.ts';

export interface DamagedWatchDeps {
  membership: Membership;
  raft: Pick<Raft, 'isLeader'>;
  clientPool: ClientPool;
  clock: Clock;
  logger: Logger;
  /** The cluster's membership heartbeat, ms. A node reports damage with every heartbeat. */
  heartbeatMs: number;
}

/** Timeout of one health check, ms. */
const lookTimeoutMs = 2_000;
/** Time to fetch a full release over a slow network, ms; the same as in an update. */
const stageTimeoutMs = 600_000;
/** Time to hash a large release on a slow disk, ms. */
const verifyTimeoutMs = 120_000;
/** If no node runs the release, this many nodes are asked whether they have it. */
const askedMost = 8;

/** Repairs damaged releases while this node is the leader, on each node independently, until `signal` aborts. */
export async function watchDamaged(deps: DamagedWatchDeps, signal: AbortSignal): Promise<void> {
  const { membership, raft, clock, logger, heartbeatMs } = deps;
  const mender = createMender(deps);
  const busy = new Set<string>();
  while (!signal.aborted) {
    try {
      const nodes = raft.isLeader() ? await membership.getAllNodes() : [];
      for (const node of nodes.filter(({ damaged, status }) => damaged === true && status !== 'offline')) {
        if (busy.has(node.nodeId)) continue;
        busy.add(node.nodeId);
        // Not awaited: a large release on one node must not delay the others.
        void mender.mend(node, nodes).finally(() => busy.delete(node.nodeId));
      }
    } catch (thrown) {
      logger.debug({ error: asClusterError(thrown).message }, 'cannot check for damaged releases, will retry');
    }
    await clock.sleep(2 * heartbeatMs, signal);
  }
}

interface Mender {
  /** Stages the node's damaged releases again, then runs a verification there. Never rejects. */
  mend(node: NodeInfo, nodes: NodeInfo[]): Promise<void>;
  /** Stages one release again if a source is available, even if it is not marked as damaged. Never rejects. */
  bring(node: NodeInfo, nodes: NodeInfo[], release: string): Promise<void>;
}

export function createMender(deps: Pick<DamagedWatchDeps, 'clientPool' | 'logger'>): Mender {
  const { clientPool, logger } = deps;
  /** Attempts by node and release. Sources take turns, because a source's copy may be damaged too. */
  const tries = new Map<string, number>();
  let told = '';

  const health = (node: NodeInfo) => clientPool.getConnection(node.address, node.nodeId).healthCheck(lookTimeoutMs);

  /** Nodes that report an intact copy. Nodes that run the release are preferred. */
  const sourcesOf = async (release: string, node: NodeInfo, nodes: NodeInfo[]): Promise<NodeInfo[]> => {
    const others = nodes.filter((one) => one.nodeId !== node.nodeId && one.status === 'active');
    const runs = others.filter((one) => one.release?.buildHash === release && one.trial === null);
    const asked = runs.length > 0 ? runs : others.slice(0, askedMost);
    const known = await Promise.all(
      asked.map(async (one) => {
        const answer = await health(one).catch(() => null);
        const whole = answer?.staged.includes(release) && !answer.damage?.some((bad) => bad.release === release);
        return whole === true ? [one] : [];
      }),
    );
    return known.flat();
  };

  const tell = (node: NodeInfo, release: string, why: string): void => {
    const words = `${node.nodeId} ${release} ${why}`;
    if (words !== told) logger.warn({ nodeId: node.nodeId, release, why }, 'cannot repair a damaged release yet');
    told = words;
  };

  /** Logs a warning if no other node has the release. Throws ClusterError. */
  const mendOne = async (node: NodeInfo, nodes: NodeInfo[], release: string): Promise<void> => {
    const sources = await sourcesOf(release, node, nodes);
    const key = `${node.nodeId} ${release}`;
    const tried = tries.get(key) ?? 0;
    const source = sources[tried % Math.max(1, sources.length)];
    if (source === undefined) {
      tell(node, release, 'no other node has it: run `claudecluster update` with another build');
      return;
    }
    tries.set(key, tried + 1);
    const argv = ['claudecluster', 'node', 'stage', release, '--from', source.address, '--json'];
    await runVerb({ clientPool }, node, argv, stageTimeoutMs);
    tries.delete(key);
    logger.info({ nodeId: node.nodeId, release, from: source.nodeId }, 'damaged release repaired');
  };

  return {
    bring: async (node, nodes, release) => {
      try {
        await mendOne(node, nodes, release);
      } catch (thrown) {
        tell(node, release, asClusterError(thrown).message);
      }
    },
    mend: async (node, nodes) => {
      let release = '';
      try {
        const { damage = [], trial } = await health(node);
        for (const one of damage.filter((bad) => bad.release !== trial?.release)) {
          release = one.release;
          await mendOne(node, nodes, release);
        }
        await runVerb({ clientPool }, node, ['claudecluster', 'node', 'verify', '--json'], verifyTimeoutMs);
      } catch (thrown) {
        tell(node, release, asClusterError(thrown).message);
      }
    },
  };
}
