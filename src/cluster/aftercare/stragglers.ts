/** Updates stragglers. */
import { asClusterError, type ClusterError, errorMeanings } from '../../errors.ts';
import type { ClientPool, RollbackView } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import type { LocalReleases } from '../../ports/local-releases.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Membership, NodeInfo } from '../../ports/membership.ts';
import type { Raft } from '../../ports/raft.ts';
import type { Journal } from '../journal/journal.ts';
import type { UpdateRequest } from '../update/request.ts';
import { createMender } from './damaged.ts';
import { judge } from './fallen.ts';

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

export interface StragglerWatch {
  /** The leader calls this when no update is running. It runs at most once in two heartbeats. */
  look(): Promise<void>;
}

/** Timeout of a straggler's health check, ms. */
const lookTimeoutMs = 2_000;

/** How many past updates are searched for an earlier attempt on a straggler. */
const lookBack = 20;

export function createStragglerWatch(deps: StragglerDeps): StragglerWatch {
  let lastMs: number | null = null;
  const told = new Map<string, string>();

  /** Logs once for each node and reason. */
  const tell = (nodeId: string, why: string): void => {
    if (told.get(nodeId) !== why) deps.logger.warn({ nodeId, why }, 'straggler not updated');
    told.set(nodeId, why);
  };

  /** Returns the stragglers with their last rollbacks. One that does not respond is skipped. */
  const lookAtAll = async (history: string[]): Promise<{ nodeId: string; last: RollbackView | null }[]> => {
    const nodes = await deps.membership.getAllNodes();
    const behind = nodes.filter(
      (node) => node.status === 'active' && node.trial === null && history.includes(node.release?.buildHash ?? ''),
    );
    const looks = await Promise.all(
      behind.map(async ({ nodeId, address }: NodeInfo) => {
        try {
          const { lastRollback } = await deps.clientPool.getConnection(address, nodeId).healthCheck(lookTimeoutMs);
          return { nodeId, last: lastRollback };
        } catch (thrown) {
          tell(nodeId, `health check failed: ${asClusterError(thrown).message}`);
          return null;
        }
      }),
    );
    return looks.filter((one) => one !== null);
  };

  return {
    look: async () => {
      const nowMs = deps.clock.nowMs();
      if (deps.stragglers === 'leave' || (lastMs !== null && nowMs - lastMs < 2 * deps.heartbeatMs)) return;
      lastMs = nowMs;
      const committed = await deps.journal.committedRelease();
      if (committed === null) return;
      const behind = await lookAtAll(committed.history);
      const fallen = behind.filter(({ last }) => last?.release === committed.buildHash && last.cause === 'probation');
      if (fallen.length > 0) {
        const { epoch, leader } = await deps.raft.leadership();
        if (leader !== deps.selfNodeId) return; // P6
        for (const { nodeId, last } of fallen) if (last !== null) await judge(deps, nodeId, last, epoch);
      }
      for (const { nodeId, last } of behind) {
        const why = await bringUp(deps, nodeId, last, committed.buildHash);
        if (why === '') return;
        tell(nodeId, why);
      }
    },
  };
}

/** Starts an update of the straggler. Returns '' on success, otherwise the reason. */
async function bringUp(
  deps: StragglerDeps,
  nodeId: string,
  last: RollbackView | null,
  target: string,
): Promise<string> {
  const entry = await deps.journal.quarantine(target);
  if (entry !== null) return `the cluster's release ${target.slice(0, 12)} is quarantined: ${entry.why}`; // P10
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
      if (self !== undefined) await createMender(deps).bring(self, nodes, target);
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
  const before = await journal.list(lookBack);
  for (const one of before) {
    // This node rolled back while the others committed, as `maxFailedWorkers` allows. Another failure would quarantine
    // the release that the whole cluster runs. Rollbacks after a commit do not count: a probation rollback has been
    // handled by now, and a damaged release can be repaired.
    if (
      last?.release === target &&
      !['probation', 'damaged'].includes(last.cause) &&
      one.id === last.updateId &&
      one.outcome === 'committed'
    ) {
      return true;
    }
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
