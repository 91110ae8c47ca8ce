/** Asks the cluster whether a node may fetch a release (cluster/may-fetch.ts). Without an answer, it may. */

import type { ClusterQueries } from '../agent/node/cluster-queries.ts';
import { within } from '../base/within.ts';
import { ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { isRevoked } from '../release/signed/admit.ts';
import { isDirectory, releasePath } from '../release/store.ts';

export interface FetchRightsDeps {
  base: string;
  queries: Pick<ClusterQueries, 'mayFetch'>;
  clock: Clock;
}

/** How long a fetch waits for the cluster's answer, in ms. */
const answerMs = 5_000;

/** The returned function throws ClusterError 'denied'. */
export function createFetchRights({ base, queries, clock }: FetchRightsDeps) {
  return async (nodeId: string, hash: string): Promise<void> => {
    // The transfer reports a missing release, and a Node.js runtime is not secret.
    if (!(await isDirectory(releasePath(base, hash)))) return;
    const asked = queries.mayFetch({ nodeId, release: hash, revoked: isRevoked(base, hash) });
    // There is no answer without a quorum. Leaving a node without code is the greater risk.
    const may = await within(clock, answerMs, asked).catch(() => null);
    if (may ?? true) return;
    throw new ClusterError('denied', `${nodeId} is a worker, and may not fetch release ${hash.slice(0, 12)}`, {
      nodeId,
      seen: 'neither the cluster nor this worker runs it, and no update installs it there',
      wanted: 'a release that the cluster has accepted',
      next: `update to it: claudecluster update ${hash} --only ${nodeId}`,
    });
  };
}
