/**
 * A worker's own way into the store, as builds up to 0.2.2 had it: only while no voter takes its stream, as in an update that
 * reaches the workers first. Goes with those builds.
 */

import { keys } from '../../base/store-keys.ts';
import { createJournal } from '../../cluster/journal/journal.ts';
import { ownAnswers } from '../../cluster/own-answers.ts';
import { createRaftLook } from '../../cluster/raft.ts';
import { checkClusterId } from '../../members/bootstrap.ts';
import { isNamed } from '../../members/bootstrap-files.ts';
import { putOnLease } from '../../members/heartbeat.ts';
import type { DirectWay } from '../../members/link.ts';
import { createMembership } from '../../members/membership.ts';
import { createNodeLease } from '../../members/node-lease.ts';
import { registerMember } from '../../members/registration.ts';
import { createWorkerNews } from '../worker-news.ts';
import { type NodeContext, storeContext } from './context.ts';
import { composeStores } from './stores.ts';

/**
 * Gives a worker direct access to the store, as in 0.1.0. It is used only while no voter accepts the worker's stream,
 * such as in an update from 0.1.0 that reaches the workers first. It connects on the first report.
 * Throws ClusterError 'config' for unusable certificates.
 */
export function openDirectWay(context: NodeContext): DirectWay {
  const { config, boot, clock, logger } = context;
  const { nodeId, heartbeatMs } = config;
  const { store, admin, close } = composeStores(storeContext(context));
  const over = new AbortController();
  const lease = createNodeLease({
    store,
    logger,
    nodeId,
    ttlMs: config.leaseMs,
    stopping: over.signal,
    onLost: () => undefined,
  });
  const raft = createRaftLook(admin, clock);
  const journal = createJournal(store, clock, nodeId, logger);
  const membership = createMembership({ store, clock, logger, heartbeatMs });
  const workerNews = createWorkerNews({ store, membership, clock, logger, heartbeatMs });
  let joined = false;
  let told: object | null = null;
  return {
    questions: ownAnswers({ store, raft, clock, journal }, nodeId),
    async report(record) {
      if (!joined) {
        await checkClusterId(store, clock, boot);
        const { address, role, protocol, release } = record;
        await registerMember(store, { nodeId, address, role, approved: isNamed(boot, nodeId), protocol, release });
        await store.watch(keys.update, workerNews.hint);
        void workerNews.run(over.signal);
      }
      joined = true;
      await putOnLease(store, lease, record);
      await membership.getAllNodes();
      const news = workerNews.news();
      const isNew = news !== told;
      told = news;
      return { recorded: record.seq, ...(isNew ? { news } : {}) };
    },
    async close() {
      over.abort();
      await lease.revoke();
      await close();
    },
  };
}
