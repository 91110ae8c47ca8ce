/**
 * Asks the other voters whether the cluster was recovered without this one, and takes it out of service if so (ADR 35).
 */
import { asClusterError } from '../../errors.ts';
import type { GrpcClientPool } from '../../grpc/client-pool.ts';
import { readFellows, watchFellows } from '../../members/fellows.ts';
import { noteStoodDown, readFounding } from '../../members/founding.ts';
import type { NodeContext } from './context.ts';
import type { Presence } from './presence.ts';

/** A voter that does not respond within this many ms counts as offline. Startup waits for it. */
const answerMs = 1_000;

export interface FellowsDeps {
  presence: Pick<Presence, 'membership'>;
  clientPool: Pick<GrpcClientPool, 'getConnection'>;
  /** Restarts the daemon cleanly. It then no longer serves the cluster. */
  restart(): void;
}

/**
 * The returned function polls until `signal` aborts. It resolves after the first round, with false if this voter is
 * excluded, and never rejects.
 */
export function composeFellows(
  { config, boot, clock, logger }: NodeContext,
  { presence, clientPool, restart }: FellowsDeps,
): (signal: AbortSignal) => Promise<boolean> {
  const { data } = boot;
  const watch = watchFellows({
    clock,
    logger,
    everyMs: config.heartbeatMs,
    own: () => readFounding(data),
    fellows: () => {
      const { nodes } = presence.membership.lastView();
      const there = nodes.filter((one) => one.status !== 'offline').map((one) => one.nodeId);
      return readFellows(data).filter((one) => !there.includes(one.nodeId));
    },
    ask: async ({ nodeId, address }) =>
      (await clientPool.getConnection(address, nodeId).healthCheck(answerMs)).founding,
  });
  return (signal) => {
    void watch.run(signal).then((later) => {
      if (later === null) return;
      try {
        noteStoodDown(data, later);
      } catch (thrown) {
        // The next start detects the exclusion again.
        logger.error({ error: asClusterError(thrown, 'disk').message }, 'cannot record that this voter is excluded');
      }
      restart();
    });
    return watch.first;
  };
}
