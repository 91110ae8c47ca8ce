/** Keeps the Raft leader on the leader's node, except while an update decides where it runs. */
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { RaftView } from '../raft.ts';

export interface RaftLeaderKeeperOptions {
  raft: Pick<RaftView, 'raftLeader' | 'claimsRaftLeadership' | 'moveRaftLeader' | 'isLeader'>;
  clock: Clock;
  logger: Logger;
  nodeId: string;
  /** False while an update controls the Raft leader, or while this node is not a healthy voter. */
  mayMoveRaftLeader(): boolean | Promise<boolean>;
  /** At most one move in this time, ms. Default 10,000. */
  everyMs?: number;
}

/** Keeps the Raft leader on the leader's node, which saves each write one hop. Returns a function that stops it. */
export function keepRaftLeaderHere(options: RaftLeaderKeeperOptions): () => Promise<void> {
  const { raft, clock, logger, nodeId, everyMs = 10_000 } = options;
  const stopping = new AbortController();
  const run = async (): Promise<void> => {
    for (;;) {
      await clock.sleep(everyMs, stopping.signal, 'poll');
      if (stopping.signal.aborted) return;
      if (!raft.isLeader() || (await raft.claimsRaftLeadership(nodeId))) continue;
      try {
        const leader = await raft.raftLeader();
        if (leader === null || leader === nodeId || !(await options.mayMoveRaftLeader())) continue;
        logger.info({ nodeId, from: leader }, "moving the Raft leader to the leader's node");
        await raft.moveRaftLeader(nodeId);
      } catch (thrown) {
        logger.debug({ nodeId, error: asClusterError(thrown).message }, 'Raft leader not moved');
      }
    }
  };
  const running = run();
  return async () => {
    stopping.abort();
    await running;
  };
}
