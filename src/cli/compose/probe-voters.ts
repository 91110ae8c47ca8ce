/** Checks which voters still respond, before a recovery starts on this host. */
import { createEtcdMaintenance } from '../../adapters/etcd/maintenance.ts';
import { createEtcdStore } from '../../adapters/etcd/store.ts';
import { systemClock as clock } from '../../adapters/system-clock.ts';
import { GrpcClientPool } from '../../api/client-pool.ts';
import { loadTls } from '../../api/tls.ts';
import { nodePaths } from '../../base/paths.ts';
import { keys } from '../../base/store-keys.ts';
import {
  findLaterGeneration,
  firstGeneration,
  readGeneration,
  readOtherVoters,
} from '../../cluster/members/generation.ts';
import type { RecoverFacts } from '../../cluster/members/may-recover.ts';
import { etcdTlsPaths, type NodeConfig } from '../../config/node.ts';
import type { ManagedEtcd } from '../../daemon/compose/context.ts';
import { otherMembers } from '../../daemon/etcd/other-members.ts';

/** Long enough for an election to finish, in ms. */
const answerMs = 4_000;

export type VoterProbe = Pick<RecoverFacts, 'serving' | 'members' | 'ownIndex' | 'others' | 'later'>;

/** A voter that does not respond is not an error. Throws ClusterError 'config' for unusable certificates. */
export async function probeVoters(
  config: NodeConfig,
  { client, others: configured }: ManagedEtcd,
): Promise<VoterProbe> {
  const { data } = nodePaths(config.own);
  const tls = loadTls(etcdTlsPaths(config));
  const others = otherMembers(data, configured).filter((one) => one !== client);
  const admin = createEtcdMaintenance({ endpoints: [client, ...others], tls, clock });
  const pool = new GrpcClientPool({ tls: loadTls(config.tls) });
  const isServing = async (address: string): Promise<string[]> => {
    const store = createEtcdStore({ endpoints: [address], tls, clock, requestTimeoutMs: answerMs });
    const answered = await store.get(keys.cluster).then(
      () => [address],
      () => [],
    );
    await store.close();
    return answered;
  };
  const indexOf = (address: string): Promise<number | null> =>
    admin.status(address, answerMs).then(
      ({ index }) => index,
      () => null,
    );
  try {
    const [serving, ownIndex, indexes, later] = await Promise.all([
      Promise.all([client, ...others].map(isServing)),
      indexOf(client),
      Promise.all(others.map(async (address) => ({ address, index: await indexOf(address) }))),
      findLaterGeneration(
        readGeneration(data) ?? firstGeneration,
        readOtherVoters(data),
        async ({ nodeId, address }) => {
          const { founding } = await pool.getConnection(address, nodeId).healthCheck(answerMs);
          return founding;
        },
      ),
    ]);
    const members = serving.flat().length === 0 ? null : (await admin.members().catch(() => [])).length || null;
    const alive = indexes.flatMap(({ address, index }) => (index === null ? [] : [{ address, index }]));
    return { serving: serving.flat(), members, ownIndex, others: alive, later };
  } finally {
    pool.closeAll();
    await admin.close();
  }
}
