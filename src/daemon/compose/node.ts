/**
 * Assembles a node for its role. ../lifecycle/node.ts starts and stops the result.
 *
 * - Every node: context.ts (configuration, release, certificates), self.ts (own status), agent.ts (AgentService),
 *   services.ts (the applications on its host).
 * - A worker: worker.ts.
 * - A voter: voter.ts, which lists its parts.
 */

import { systemClock } from '../../adapters/system-clock.ts';
import type { RunInDaemon } from '../../agent/node/task-registry.ts';
import { canIssue } from '../../api/trust.ts';
import { nodePaths } from '../../base/paths.ts';
import type { NodeConfig } from '../../config/node.ts';
import type { Logger } from '../../ports/logger.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import { writeEtcdRevoked } from '../certificates/etcd-revoked.ts';
import { renewAtStart } from '../certificates/renew.ts';
import type { NodeLifecycle } from '../lifecycle/parts.ts';
import { composeLocalWork } from './agent.ts';
import { nodeContext, storeContext } from './context.ts';
import { composeVoter, type VoterHost } from './voter.ts';
import { composeWorker } from './worker.ts';

export interface ComposedNode {
  life: NodeLifecycle;
  incarnation: string;
  release: ReleaseRef;
}

export interface NodeRequest extends VoterHost {
  config: NodeConfig;
  /** Path of the running bundle. */
  bundle: string;
  runInDaemon: RunInDaemon;
  logger: Logger;
}

/** Starts nothing and opens no connection. Throws as `nodeContext` and `storeContext` do. */
export async function composeNode({
  config,
  bundle,
  runInDaemon,
  logger,
  ...host
}: NodeRequest): Promise<ComposedNode> {
  const { data } = nodePaths(config.own);
  await renewAtStart({ config, data, clock: systemClock, logger });
  const context = await nodeContext(config, bundle, logger);
  const { incarnation, release } = context;
  const work = composeLocalWork(context, runInDaemon);
  const isWorker = config.role === 'worker';
  // etcd needs the revocation list from its first handshake on.
  if (!isWorker) await writeEtcdRevoked(data, context.revoked.list(), logger);
  if (!isWorker && !canIssue(data)) {
    const next = 'for a local cluster, run claudecluster dev up again';
    logger.warn(
      { next },
      'this cluster was created before voters issued certificates: certificates are not renewed, and no host can join',
    );
  }
  const life = isWorker ? composeWorker(context, work) : composeVoter(storeContext(context), work, host);
  return { life, incarnation, release };
}
