/**
 * The daemon's part in taking its own node out of service: it checks the epoch of a drain, keeps connections open for
 * the final quorum check, and answers node commands on the node socket.
 */

import { type ClusterQueries, type Renew, serveClusterQueries } from '../agent/node/cluster-queries.ts';
import { asClusterError } from '../errors.ts';
import { admitEpoch } from '../guard/epoch.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';

export interface NodeSocketDeps {
  base: string;
  nodeId: string;
  clock: Clock;
  logger: Logger;
  /** Answers this node's cluster queries. */
  queries: ClusterQueries;
  /** Renews the node's certificates now. */
  renew: Renew;
  /** Uses every connection that the final quorum check needs. */
  warm(): Promise<unknown>;
  draining(): boolean;
}

export interface NodeSocket {
  /** Accepts the epoch of a drain, or throws as admitEpoch does if a newer leader exists. */
  admit(epoch: number): Promise<void>;
  /** Keeps connections open during a drain, so that the final quorum check need not wait for them. */
  keepWarm(): void;
  /** Listens for node commands. If that fails, they open their own connections to the cluster. */
  listen(): Promise<void>;
  close(): Promise<void>;
}

/** Interval between requests to the other voters during a drain, in ms. */
const warmMs = 500;

export function createNodeSocket(deps: NodeSocketDeps): NodeSocket {
  const { base, nodeId, clock, logger, queries, renew } = deps;
  let server: { close(): Promise<void> } | null = null;
  let warming = false;
  let closed = false;
  const warm = async (): Promise<void> => {
    while (deps.draining() && !closed) {
      await deps.warm().catch(() => undefined); // The final quorum check reports a failure.
      await clock.sleep(warmMs);
    }
    warming = false;
  };
  return {
    admit: (epoch) => admitEpoch({ base, nodeId, storeEpoch: queries.storeEpoch }, epoch),
    keepWarm: () => {
      if (!warming) void warm();
      warming = true;
    },
    listen: async () => {
      try {
        server = await serveClusterQueries(base, queries, renew);
      } catch (thrown) {
        logger.warn(
          { nodeId, err: asClusterError(thrown, 'disk').toJSON() },
          'cannot listen on the node socket; node commands will query the cluster directly',
        );
      }
    },
    close: async () => {
      closed = true;
      await server?.close();
    },
  };
}
