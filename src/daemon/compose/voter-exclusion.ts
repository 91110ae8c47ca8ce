/**
 * Asks the other voters whether the cluster was recovered without this one, and takes it out of service if so
 * (design/membership.md).
 */

import type { GrpcClientPool } from '../../api/client-pool.ts';
import { readGeneration, readOtherVoters, saveExclusion, watchGenerations } from '../../cluster/members/generation.ts';
import { asClusterError } from '../../errors.ts';
import type { Presence } from './cluster.ts';
import type { NodeContext } from './context.ts';

/** A voter that does not respond within this many ms counts as offline. Startup waits for it. */
const answerMs = 1_000;

export interface ExclusionCheckDeps {
  presence: Pick<Presence, 'membership'>;
  clientPool: Pick<GrpcClientPool, 'getConnection'>;
  /** Restarts the daemon cleanly. It then no longer serves the cluster. */
  restart(): void;
}

/**
 * The returned function polls until `signal` aborts. It resolves after the first round, with false if this voter is
 * excluded, and never rejects.
 */
export function composeExclusionCheck(
  { config, boot, clock, logger }: NodeContext,
  { presence, clientPool, restart }: ExclusionCheckDeps,
): (signal: AbortSignal) => Promise<boolean> {
  const { data } = boot;
  const watch = watchGenerations({
    clock,
    logger,
    everyMs: config.heartbeatMs,
    own: () => readGeneration(data),
    otherVoters: () => {
      const { nodes } = presence.membership.lastView();
      const voters = nodes.filter(({ role }) => role === 'voter');
      // The saved list is a copy of these.
      if (voters.length > 1 && voters.every(({ status }) => status !== 'offline')) return [];
      const online = nodes.filter((one) => one.status !== 'offline').map((one) => one.nodeId);
      return readOtherVoters(data).filter((one) => !online.includes(one.nodeId));
    },
    ask: async ({ nodeId, address }) =>
      (await clientPool.getConnection(address, nodeId).healthCheck(answerMs)).founding,
  });
  return (signal) => {
    void watch.run(signal).then((later) => {
      if (later === null) return;
      try {
        saveExclusion(data, later);
      } catch (thrown) {
        // The next start detects the exclusion again.
        logger.error({ error: asClusterError(thrown, 'disk').message }, 'cannot record that this voter is excluded');
      }
      restart();
    });
    return watch.first;
  };
}
