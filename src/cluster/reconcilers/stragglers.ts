/**
 * A straggler missed an update and returns on a release that the cluster has left. It never updates itself, and never
 * causes other nodes to roll back. The leader starts a separate update for it, with the usual steps and trial. If the
 * node is behind because of a probation rollback, the leader quarantines the release instead (P10).
 */

import { asClusterError, type ClusterError, errorMeanings } from '../../errors.ts';
import type { ClientPool, RollbackView } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Membership, NodeInfo } from '../../ports/membership.ts';
import type { Raft } from '../../ports/raft.ts';
import type { LocalReleases } from '../../ports/release-info.ts';
import type { Failure } from '../../rollout/record.ts';
import type { Journal } from '../journal/journal.ts';
import type { UpdateRequest } from '../update/request.ts';
import { createReleaseRepairer } from './damaged-releases.ts';

export interface StragglerDeps {
  clientPool: ClientPool;
  journal: Journal;
  membership: Membership;
  raft: Pick<Raft, 'leadership'>;
  releases: LocalReleases;
  selfNodeId: string;
  clock: Clock;
  logger: Logger;
  heartbeatMs: number;
  stragglers: 'update' | 'leave';
  start(request: UpdateRequest): Promise<unknown>;
}

export interface StragglerReconciler {
  /** The leader calls this when no update is running. It runs at most once in two heartbeats. */
  reconcile(): Promise<void>;
}

/** Timeout of a straggler's health check, ms. */
const healthTimeoutMs = 2_000;

/** How many past updates are searched for an earlier attempt on a straggler. */
const historyDepth = 20;

export function createStragglerReconciler(deps: StragglerDeps): StragglerReconciler {
  let lastMs: number | null = null;
  const lastWarnings = new Map<string, string>();

  /** Logs once for each node and reason. */
  const warnOnce = (nodeId: string, why: string): void => {
    if (lastWarnings.get(nodeId) !== why) deps.logger.warn({ nodeId, why }, 'straggler not updated');
    lastWarnings.set(nodeId, why);
  };

  /** Returns the stragglers with their last rollbacks. One that does not respond is skipped. */
  const findStragglers = async (history: string[]): Promise<{ nodeId: string; last: RollbackView | null }[]> => {
    const nodes = await deps.membership.getAllNodes('poll');
    const behind = nodes.filter(
      (node) => node.status === 'active' && node.trial === null && history.includes(node.release?.buildHash ?? ''),
    );
    const results = await Promise.all(
      behind.map(async ({ nodeId, address }: NodeInfo) => {
        try {
          const { lastRollback } = await deps.clientPool.getConnection(address, nodeId).healthCheck(healthTimeoutMs);
          return { nodeId, last: lastRollback };
        } catch (thrown) {
          warnOnce(nodeId, `health check failed: ${asClusterError(thrown).message}`);
          return null;
        }
      }),
    );
    return results.filter((one) => one !== null);
  };

  return {
    reconcile: async () => {
      const nowMs = deps.clock.nowMs();
      if (lastMs !== null && nowMs - lastMs < 2 * deps.heartbeatMs) return;
      lastMs = nowMs;
      const committed = await deps.journal.committedRelease();
      if (committed === null) return;
      const behind = await findStragglers(committed.history);
      const rolledBack = behind.filter(
        ({ last }) => last?.release === committed.buildHash && last.cause === 'probation',
      );
      if (rolledBack.length > 0) {
        const { epoch, leader } = await deps.raft.leadership();
        // Only the leader of the latest epoch may act (P6).
        if (leader !== deps.selfNodeId) return;
        for (const { nodeId, last } of rolledBack)
          if (last !== null) await quarantineAfterRollback(deps, nodeId, last, epoch);
      }
      if (deps.stragglers === 'leave') return;
      for (const { nodeId, last } of behind) {
        const why = await updateStraggler(deps, nodeId, last, committed.buildHash);
        if (why === '') return;
        warnOnce(nodeId, why);
      }
    },
  };
}

/** Starts an update of the straggler. Returns '' on success, otherwise the reason. */
async function updateStraggler(
  deps: StragglerDeps,
  nodeId: string,
  last: RollbackView | null,
  target: string,
): Promise<string> {
  const entry = await deps.journal.quarantine(target);
  // A release that has failed must not run again (P10).
  if (entry !== null) return `the cluster's release ${target.slice(0, 12)} is quarantined: ${entry.why}`;
  if (await triedBefore(deps, nodeId, last, target))
    return `an earlier attempt failed; retry with \`claudecluster update --only ${nodeId}\``;
  try {
    await deps.start({
      buildHash: target,
      options: { only: [nodeId], skipOffline: true },
      by: 'the leader, for a straggler',
      kind: 'straggler',
    });
    return '';
  } catch (thrown) {
    const error = asClusterError(thrown);
    if (!['refused', 'update-running', 'quarantined'].includes(error.code)) throw error;
    // The leader's copy may be damaged unnoticed, because unused releases are not verified. Repair it for the next
    // attempt.
    const isAboutLeader = error.code === 'refused' && error.detail.nodeId === deps.selfNodeId;
    if (isAboutLeader && 'invalid' in (await deps.releases.inspect(target))) {
      const nodes = await deps.membership.getAllNodes();
      const self = nodes.find((one) => one.nodeId === deps.selfNodeId);
      if (self !== undefined) await createReleaseRepairer(deps).restage(self, nodes, target);
    }
    return error.message;
  }
}

/** Whether an update of this node to this release already failed. An operator then decides about a retry. */
async function triedBefore(
  { journal }: StragglerDeps,
  nodeId: string,
  last: RollbackView | null,
  target: string,
): Promise<boolean> {
  const before = await journal.list(historyDepth);
  // This node rolled back while the others committed, as `maxFailedWorkers` allows. Another failure would quarantine
  // the release that the whole cluster runs. Rollbacks after a commit do not count: a probation rollback has been
  // handled by now, and a damaged release can be repaired.
  if (last?.release === target && !['probation', 'damaged'].includes(last.cause)) {
    const update = before.find(({ id }) => id === last.updateId);
    // Scheduled reboots push that update out of the history.
    if (update ? update.outcome === 'committed' : before.some(({ kind }) => kind === 'reboot')) return true;
  }
  for (const one of before) {
    if (one.kind !== 'straggler' || one.target.buildHash !== target || one.outcome === 'committed') continue;
    // An unreadable record may concern this node. An operator can make up for a skipped attempt, but not for a retry
    // loop.
    const record = await journal.get(one.id).catch((thrown) => ifUnreadable(asClusterError(thrown)));
    if (record === 'unreadable' || record?.tasks.some((task) => task.nodeId === nodeId)) return true;
  }
  return false;
}

function ifUnreadable(error: ClusterError): 'unreadable' {
  const meaning = errorMeanings[error.code];
  if (meaning === 'fault' || meaning === 'operator') return 'unreadable';
  throw error;
}

/** Quarantines the release for the whole cluster, because the node could not stay up on it during probation (P10). */
function quarantineAfterRollback(
  { journal, clock }: StragglerDeps,
  nodeId: string,
  last: RollbackView,
  epoch: number,
): Promise<void> {
  const { updateId, release, at, why } = last;
  const evidence: Failure = {
    nodeId,
    kind: 'stability',
    phase: 'committed',
    seen: `${why} (${last.signal ?? `exit code ${last.exitCode}`})`,
    wanted: `${nodeId} to stay up`,
    next: 'fix the build, then update to the new one',
    evidence: last.logTail,
  };
  const reason = `${nodeId} rolled back on probation after ${updateId}: ${why}`;
  const entry = { buildHash: release, why: reason, at: clock.wallIso(), by: updateId, evidence };
  return journal.handleProbationRollback({ nodeId, updateId, release, at }, entry, epoch);
}
