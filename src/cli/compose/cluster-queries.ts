/**
 * The cluster queries of node commands. They go through the local daemon, which has open connections. Without a daemon,
 * a voter queries the store directly. A worker asks the voters.
 */

import { type ClusterQueries, queryLocalDaemon } from '../../agent/node/cluster-queries.ts';
import type { QuorumDeps } from '../../cluster/quorum-check.ts';
import { etcdTlsPaths, type NodeConfig, storeEndpoints, storePrefix, withEtcd } from '../../config/node.ts';
import { externalEtcdAdmin } from '../../daemon/etcd/external.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';

/** A command prints only its result, so log messages are discarded. */
export const quiet: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  child: () => quiet,
};

export function createNodeCommandQueries(config: NodeConfig, clock: Clock): ClusterQueries {
  return queryLocalDaemon(config.own, () =>
    config.role === 'voter' ? queriesViaStore(config, clock) : queriesViaVoters(config, clock),
  );
}

/** Passes every query to `run`, which provides the queries that answer it. */
function forwardQueries(run: <T>(ask: (queries: ClusterQueries) => Promise<T>) => Promise<T>): ClusterQueries {
  return {
    quorumCheck: (asked) => run((queries) => queries.quorumCheck(asked)),
    storeEpoch: () => run((queries) => queries.storeEpoch()),
    updateEnded: (updateId) => run((queries) => queries.updateEnded(updateId)),
    whoIs: (nodeId) => run((queries) => queries.whoIs(nodeId)),
    mayFetch: (query) => run((queries) => queries.mayFetch(query)),
    auditHeads: (head) => run((queries) => queries.auditHeads(head)),
  };
}

/** Each query opens and closes its own connection. */
function queriesViaStore(config: NodeConfig, clock: Clock): ClusterQueries {
  return forwardQueries((ask) =>
    withCluster(config, clock, async (deps) => {
      const [{ answerClusterQueries }, { createJournal }] = await Promise.all([
        import('../../cluster/answer-queries.ts'),
        import('../../cluster/journal/journal.ts'),
      ]);
      const journal = createJournal(deps.store, clock, config.nodeId, quiet);
      return ask(answerClusterQueries({ ...deps, journal }, config.nodeId));
    }),
  );
}

function queriesViaVoters(config: NodeConfig, clock: Clock): ClusterQueries {
  return forwardQueries(async (ask) => {
    const [{ askVoters, createVoterList }, { connectVoter }, { loadProto }, { loadTls }] = await Promise.all([
      import('../../cluster/members/ask-voters.ts'),
      import('../../api/voter-client.ts'),
      import('../../api/proto.ts'),
      import('../../api/tls.ts'),
    ]);
    const voterList = createVoterList({ base: config.own, configured: config, clock, logger: quiet });
    const proto = loadProto();
    const tls = loadTls(config.tls);
    const voters = askVoters({
      addresses: () => voterList.dialOrder(),
      dial: (address) => connectVoter(proto, address, tls, { connectTimeoutMs: 1_000, nodes: voterList.voterIds() }),
    });
    return ask(voters);
  });
}

/**
 * Runs `work` with a direct connection to the store. gRPC and etcd load only here, so other node commands start fast.
 */
export function withStore<T>(config: NodeConfig, clock: Clock, work: (store: Store) => Promise<T>): Promise<T> {
  return withCluster(config, clock, ({ store }) => work(store));
}

async function withCluster<T>(config: NodeConfig, clock: Clock, work: (deps: QuorumDeps) => Promise<T>): Promise<T> {
  const { etcd } = withEtcd(config);
  const [{ createEtcdStore }, { createEtcdMaintenance }, { createRaftObserver }, { loadPems }] = await Promise.all([
    import('../../adapters/etcd/store.ts'),
    import('../../adapters/etcd/maintenance.ts'),
    import('../../cluster/raft.ts'),
    import('../../api/tls.ts'),
  ]);
  const endpoints = storeEndpoints({ etcd });
  const tls = loadPems(etcdTlsPaths(config));
  const store = createEtcdStore({ endpoints, tls, clock, ...storePrefix(config) });
  const asked = createEtcdMaintenance({ endpoints, tls, clock });
  const admin = 'endpoints' in etcd ? externalEtcdAdmin(asked, etcd.endpoints) : asked;
  try {
    return await work({ store, raft: createRaftObserver(admin, clock), clock });
  } finally {
    await Promise.all([store.close(), admin.close()]);
  }
}
