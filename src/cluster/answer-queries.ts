/** Answers a node's cluster queries (agent/node/cluster-queries.ts) with linearizable reads. */

import type { ClusterQueries } from '../agent/node/cluster-queries.ts';
import { isEnded } from '../rollout/record.ts';
import type { Journal } from './journal/journal.ts';
import { type MayFetchDeps, mayFetch } from './may-fetch.ts';
import { auditHeads } from './members/audit-heads.ts';
import { whoIs } from './members/callers.ts';
import { type QuorumDeps, quorumCheck, readClusterEpoch } from './quorum-check.ts';

/** @param nodeId the node that sends the queries */
export function answerClusterQueries(
  deps: QuorumDeps & { journal: Pick<Journal, 'get'> & MayFetchDeps['journal'] },
  nodeId: string,
): ClusterQueries {
  return {
    quorumCheck: (asked) => quorumCheck(deps, nodeId, asked),
    storeEpoch: () => readClusterEpoch(deps.store),
    updateEnded: async (updateId) => {
      const record = await deps.journal.get(updateId);
      return record === null || isEnded(record);
    },
    whoIs: (caller) => whoIs(deps.store, caller),
    mayFetch: (asked) => mayFetch(deps, asked),
    auditHeads: (head) => auditHeads(deps.store, nodeId, head),
  };
}
