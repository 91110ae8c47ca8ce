/** Answers a node's cluster queries (host/own-questions.ts) with linearizable reads. */
import type { OwnQuestions } from '../host/own-questions.ts';
import { auditHeads } from '../members/audit-heads.ts';
import { whoIs } from '../members/who-is.ts';
import type { Journal } from './journal/journal.ts';
import { type MayFetchDeps, mayFetch } from './may-fetch.ts';
import { presentEpoch } from './present-epoch.ts';
import { type QuorumDeps, quorumCheck } from './quorum-check.ts';
import { isEnded } from './update/record.ts';

/** @param nodeId the node that sends the queries */
export function ownAnswers(
  deps: QuorumDeps & { journal: Pick<Journal, 'get'> & MayFetchDeps['journal'] },
  nodeId: string,
): OwnQuestions {
  return {
    quorumCheck: (asked) => quorumCheck(deps, nodeId, asked),
    storeEpoch: () => presentEpoch(deps.store),
    updateEnded: async (updateId) => {
      const record = await deps.journal.get(updateId);
      return record === null || isEnded(record);
    },
    whoIs: (caller) => whoIs(deps.store, caller),
    mayFetch: (asked) => mayFetch(deps, asked),
    auditHeads: (head) => auditHeads(deps.store, nodeId, head),
  };
}
