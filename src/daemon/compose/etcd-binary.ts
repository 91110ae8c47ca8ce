/** Checks a voter's etcd binary, which comes with the host and not with a release. */

import type { ClusterQueries } from '../../agent/node/cluster-queries.ts';
import { within } from '../../base/within.ts';
import { requireEtcdRestarts } from '../../cluster/voters/etcd-versions.ts';
import type { NodeConfig } from '../../config/node.ts';
import { ClusterError } from '../../errors.ts';
import { isOnTrialOrProbation } from '../../guard/trial/trial-view.ts';
import type { NextEtcd } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Raft } from '../../ports/raft.ts';
import { toNextEtcd, watchProgram } from '../etcd/find.ts';

/** Finds the etcd that the next start would use. It runs the program again only when the file has changed. */
export type FindEtcd = ReturnType<typeof watchProgram>;

/** Returns null if this node runs no etcd member. */
export function createEtcdFinder({ etcd }: Pick<NodeConfig, 'etcd'>): FindEtcd | null {
  if (etcd === undefined || 'endpoints' in etcd) return null;
  return watchProgram({ name: 'etcd', binary: etcd.binary }, { path: process.env.PATH, cwd: process.cwd() });
}

/** Throws ClusterError 'operator-needed' with what is missing and how to install it, unless the etcd is usable. */
export async function requireEtcd(find: FindEtcd | null): Promise<void> {
  const found = await find?.();
  if (found instanceof ClusterError) throw found;
}

/** How long a health check waits for etcd's version, in ms. */
const versionMs = 1_000;

/** Reports the etcd that the next start would use, since the host can be upgraded at any time. Undefined on timeout. */
export function watchNextEtcd(find: FindEtcd, clock: Pick<Clock, 'sleep'>): () => Promise<NextEtcd | undefined> {
  return async () => {
    const found = await within(clock, versionMs, find());
    return found === null ? undefined : toNextEtcd(found);
  };
}

/**
 * Adds the host's etcd to a voter's last check before it stops, because the host may have been upgraded since
 * preflight. A voter that cannot restart endangers the quorum, through no fault of the release on trial.
 */
export function withEtcdCheck(
  queries: ClusterQueries,
  {
    nodeId,
    nextEtcd,
    raft,
  }: { nodeId: string; nextEtcd: ReturnType<typeof watchNextEtcd>; raft: Pick<Raft, 'getPeers'> },
): ClusterQueries {
  return {
    ...queries,
    quorumCheck: async (asked) => {
      // If no member responds, the quorum check below retries until one does.
      const peers = await raft.getPeers().catch(() => []);
      requireEtcdRestarts(nodeId, await nextEtcd(), peers);
      await queries.quorumCheck(asked);
    },
  };
}

/**
 * True if the daemon should exit when etcd is missing. Under a supervisor it stays up and reports the problem in the
 * cluster's status, since it would only be restarted. It also stays up during a trial or probation: the release is not
 * at fault, and etcd may return after a package upgrade. The trial's deadlines still apply.
 */
export function exitsWithoutEtcd(base: string): boolean {
  return process.env.CLAUDECLUSTER_SUPERVISOR_PID === undefined && !isOnTrialOrProbation(base);
}
