/**
 * The cluster queries of node commands. They go through the local daemon, which has open connections. Without a daemon,
 * a voter queries the store directly. A worker asks the voters, and uses the store only if no voter supports the query.
 */
import type { QuorumDeps } from '../../cluster/quorum-check.ts';
import { etcdTlsPaths, type NodeConfig, storeEndpoints, storePrefix, withEtcd } from '../../daemon/config.ts';
import { membersApart } from '../../daemon/etcd/apart.ts';
import { askOwnDaemon, type OwnQuestions } from '../../host/own-questions.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';

/** A node command prints only its result, so log messages are discarded. */
const quiet: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  child: () => quiet,
};

export function clusterQuestions(config: NodeConfig, clock: Clock): OwnQuestions {
  const inStore = storeQuestions(config, clock);
  return askOwnDaemon(config.own, () => (config.role === 'voter' ? inStore : voterQuestions(config, clock, inStore)));
}

/** Each query opens and closes its own connection. */
function storeQuestions(config: NodeConfig, clock: Clock): OwnQuestions {
  const answered = <T>(ask: (questions: OwnQuestions) => Promise<T>): Promise<T> =>
    withCluster(config, clock, async (deps) => {
      const [{ ownAnswers }, { createJournal }] = await Promise.all([
        import('../../cluster/own-answers.ts'),
        import('../../cluster/journal/journal.ts'),
      ]);
      const journal = createJournal(deps.store, clock, config.nodeId, quiet);
      return ask(ownAnswers({ ...deps, journal }, config.nodeId));
    });
  return {
    quorumCheck: (asked) => answered((questions) => questions.quorumCheck(asked)),
    storeEpoch: () => answered((questions) => questions.storeEpoch()),
    updateEnded: (updateId) => answered((questions) => questions.updateEnded(updateId)),
    whoIs: (nodeId) => answered((questions) => questions.whoIs(nodeId)),
    mayFetch: (question) => answered((questions) => questions.mayFetch(question)),
    auditHeads: (head) => answered((questions) => questions.auditHeads(head)),
  };
}

function voterQuestions(config: NodeConfig, clock: Clock, inStore: OwnQuestions): OwnQuestions {
  const asked = async (): Promise<OwnQuestions> => {
    const [{ askVoters }, { createVoterBook }, { connectVoter }, { loadProto }, { loadTls }] = await Promise.all([
      import('../../members/ask-voters.ts'),
      import('../../members/voter-book.ts'),
      import('../../grpc/voter-client.ts'),
      import('../../grpc/proto.ts'),
      import('../../grpc/tls.ts'),
    ]);
    const { own: base, etcd } = config;
    const book = createVoterBook({ base, configured: config, clock, logger: quiet });
    const proto = loadProto();
    const tls = loadTls(config.tls);
    return askVoters({
      addresses: () => book.turn(),
      dial: (address) => connectVoter(proto, address, tls, { connectTimeoutMs: 1_000, nodes: book.voterIds() }),
      otherwise: () => (etcd === undefined ? null : inStore),
    });
  };
  return {
    quorumCheck: async (question) => (await asked()).quorumCheck(question),
    storeEpoch: async () => (await asked()).storeEpoch(),
    updateEnded: async (updateId) => (await asked()).updateEnded(updateId),
    whoIs: async (nodeId) => (await asked()).whoIs(nodeId),
    mayFetch: async (question) => (await asked()).mayFetch(question),
    auditHeads: async (head) => (await asked()).auditHeads(head),
  };
}

/**
 * Runs `work` with a direct connection to the store. gRPC and etcd load only here, so other node commands start fast.
 */
export function withStore<T>(config: NodeConfig, clock: Clock, work: (store: Store) => Promise<T>): Promise<T> {
  return withCluster(config, clock, ({ store }) => work(store));
}

async function withCluster<T>(config: NodeConfig, clock: Clock, work: (deps: QuorumDeps) => Promise<T>): Promise<T> {
  const { etcd } = withEtcd(config);
  const [{ createEtcdStore }, { createEtcdMaintenance }, { createRaftLook }, { loadPems }] = await Promise.all([
    import('../../adapters/etcd/store.ts'),
    import('../../adapters/etcd/maintenance.ts'),
    import('../../cluster/raft.ts'),
    import('../../grpc/tls.ts'),
  ]);
  const endpoints = storeEndpoints({ etcd });
  const tls = loadPems(etcdTlsPaths(config));
  const store = createEtcdStore({ endpoints, tls, clock, ...storePrefix(config) });
  const asked = createEtcdMaintenance({ endpoints, tls, clock });
  const admin = 'endpoints' in etcd ? membersApart(asked, etcd.endpoints) : asked;
  try {
    return await work({ store, raft: createRaftLook(admin, clock), clock });
  } finally {
    await Promise.all([store.close(), admin.close()]);
  }
}
