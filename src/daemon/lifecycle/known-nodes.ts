/** Saves what this node knows about other nodes, for the guard and the next start, which cannot ask the cluster. */

import { nodePaths } from '../../base/paths.ts';
import { saveOtherVoters } from '../../cluster/members/generation.ts';
import { othersOf } from '../../cluster/members/news.ts';
import { asClusterError } from '../../errors.ts';
import { type Holder, writeHolders } from '../../guard/trial/holders-file.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';

export interface HolderParts {
  base: string;
  nodeId: string;
  logger: Logger;
}

/**
 * Saves which nodes run which release, so that the guard can name one to copy from (guard/trial/holders-file.ts). Never
 * throws.
 */
export function rememberHolders({ base, nodeId, logger }: HolderParts, holders: readonly Holder[]): void {
  const others = othersOf(holders, nodeId);
  // A node that is alone or partitioned keeps its last list.
  if (others.length === 0) return;
  try {
    writeHolders(base, others);
  } catch (thrown) {
    logger.debug({ error: asClusterError(thrown, 'disk').message }, 'cannot save which nodes run which release');
  }
}

/** Saves the other voters for the next start (cluster/members/generation.ts). Never throws. */
export function rememberOtherVoters({ base, nodeId, logger }: HolderParts, nodes: readonly NodeInfo[]): void {
  try {
    saveOtherVoters(nodePaths(base).data, nodes, nodeId);
  } catch (thrown) {
    logger.debug({ error: asClusterError(thrown, 'disk').message }, 'cannot save the list of other voters');
  }
}
