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
import { defaultRolloutOptions } from '../../rollout/record.ts';
import { executeNodeCommand, verifyNode } from '../execute.ts';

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
const healthTimeoutMs = 2_000;
/** If no node runs the release, this many nodes are asked whether they have it. */
const maxCandidates = 8;

/** Repairs damaged releases while this node is the leader, on each node independently, until `signal` aborts. */
export async function watchDamaged(deps: DamagedWatchDeps, signal: AbortSignal): Promise<void> {
  const { membership, raft, clock, logger, heartbeatMs } = deps;
  const repairer = createReleaseRepairer(deps);
  const busy = new Set<string>();
  while (!signal.aborted) {
    try {
      const nodes = raft.isLeader() ? await membership.getAllNodes('poll') : [];
      for (const node of nodes.filter(({ damaged, status }) => damaged === true && status !== 'offline')) {
        if (busy.has(node.nodeId)) continue;
        busy.add(node.nodeId);
        // Not awaited: a large release on one node must not delay the others.
        void repairer.repair(node, nodes).finally(() => busy.delete(node.nodeId));
      }
    } catch (thrown) {
      logger.debug({ error: asClusterError(thrown).message }, 'cannot check for damaged releases, will retry');
    }
    await clock.sleep(2 * heartbeatMs, signal, 'poll');
  }
}

interface ReleaseRepairer {
  /** Stages the node's damaged releases again, then runs a verification there. Never rejects. */
  repair(node: NodeInfo, nodes: NodeInfo[]): Promise<void>;
  /** Stages one release again if a source is available, even if it is not marked as damaged. Never rejects. */
  restage(node: NodeInfo, nodes: NodeInfo[], release: string): Promise<void>;
}

export function createReleaseRepairer(deps: Pick<DamagedWatchDeps, 'clientPool' | 'logger'>): ReleaseRepairer {
  const { clientPool, logger } = deps;
  /** Attempts by node and release. Sources take turns, because a source's copy may be damaged too. */
  const tries = new Map<string, number>();
  let lastWarning = '';

  const health = (node: NodeInfo) => clientPool.getConnection(node.address, node.nodeId).healthCheck(healthTimeoutMs);

  /** Nodes that report an intact copy. Nodes that run the release are preferred. */
  const sourcesOf = async (release: string, node: NodeInfo, nodes: NodeInfo[]): Promise<NodeInfo[]> => {
    const others = nodes.filter((one) => one.nodeId !== node.nodeId && one.status === 'active');
    const runs = others.filter((one) => one.release?.buildHash === release && one.trial === null);
    const asked = runs.length > 0 ? runs : others.slice(0, maxCandidates);
    const known = await Promise.all(
      asked.map(async (one) => {
        const answer = await health(one).catch(() => null);
        const intact = answer?.staged.includes(release) && !answer.damage.some((bad) => bad.release === release);
        return intact === true ? [one] : [];
      }),
    );
    return known.flat();
  };

  const warnOnce = (node: NodeInfo, release: string, why: string): void => {
    const warning = `${node.nodeId} ${release} ${why}`;
    if (warning !== lastWarning)
      logger.warn({ nodeId: node.nodeId, release, why }, 'cannot repair a damaged release yet');
    lastWarning = warning;
  };

  /** Logs a warning if no other node has the release. Throws ClusterError. */
  const repairRelease = async (node: NodeInfo, nodes: NodeInfo[], release: string): Promise<void> => {
    const sources = await sourcesOf(release, node, nodes);
    const key = `${node.nodeId} ${release}`;
    const tried = tries.get(key) ?? 0;
    const source = sources[tried % Math.max(1, sources.length)];
    if (source === undefined) {
      warnOnce(node, release, 'no other node has it: run `claudecluster update` with another build');
      return;
    }
    tries.set(key, tried + 1);
    const argv = ['claudecluster', 'node', 'stage', release, '--from', source.address, '--json'];
    await executeNodeCommand({ clientPool }, node, argv, defaultRolloutOptions.stageTimeoutMs);
    tries.delete(key);
    logger.info({ nodeId: node.nodeId, release, from: source.nodeId }, 'damaged release repaired');
  };

  return {
    restage: async (node, nodes, release) => {
      try {
        await repairRelease(node, nodes, release);
      } catch (thrown) {
        warnOnce(node, release, asClusterError(thrown).message);
      }
    },
    repair: async (node, nodes) => {
      let release = '';
      try {
        const { damage = [], trial } = await health(node);
        for (const one of damage.filter((bad) => bad.release !== trial?.release)) {
          release = one.release;
          await repairRelease(node, nodes, release);
        }
        await verifyNode(clientPool, node);
      } catch (thrown) {
        warnOnce(node, release, asClusterError(thrown).message);
      }
    },
  };
}
