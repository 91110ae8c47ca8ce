/** Measures the CPU and memory of the voters' daemons and etcd processes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { createEtcdStore } from '../src/adapters/etcd/store.ts';
import { systemClock } from '../src/adapters/system-clock.ts';
import { loadTls } from '../src/api/tls.ts';
import { keys } from '../src/base/store-keys.ts';
import type { DevCluster } from '../test/support/dev-cluster.ts';
import { cpuMs, daemonOf, etcdOf, residentBytes } from '../test/support/processes.ts';
import { nowMs, waitFor } from '../test/support/wait.ts';
import { votersOf } from '../test/support/write-probe.ts';

/** Warm-up time after the processes start. */
const idleMs = 20_000;

/** CPU in % of one core. */
export interface VoterCosts {
  /** The sum over all voters. */
  etcds: number;
  daemons: number;
  /** The leader's daemon. */
  leader: number;
  /** Memory of the largest daemon at the end, MB. */
  resident: number;
}

/** Waits until the cluster has finished its startup work. */
export async function untilIdle(cluster: DevCluster, signal: AbortSignal): Promise<void> {
  const { endpoints, tls } = votersOf(cluster);
  const store = createEtcdStore({ endpoints, tls: loadTls(tls), clock: systemClock });
  try {
    const hasAgreed = async (): Promise<boolean> => (await store.get(keys.protocol)) !== null;
    await waitFor('the cluster to agree on its protocol', hasAgreed, { timeoutMs: 180_000, everyMs: 500 });
  } finally {
    await store.close();
  }
  await sleep(idleMs, undefined, { signal });
}

/** Measures for `ms`. Throws if the leader changes or a voter exits, which invalidates the measurement. */
export async function voterCosts(cluster: DevCluster, ms: number, signal: AbortSignal): Promise<VoterCosts> {
  const leader = await leaderOf(cluster);
  const voters = cluster.nodes.flatMap(({ nodeId, base }) => {
    const [daemon, etcd] = [daemonOf(base)?.pid, etcdOf(base)?.pid];
    return daemon === undefined || etcd === undefined ? [] : [{ nodeId, daemon, etcd }];
  });
  const used = () => voters.map(({ daemon, etcd }) => ({ daemon: cpuMs(daemon), etcd: cpuMs(etcd) }));
  const before = used();
  const beganMs = nowMs();
  await sleep(ms, undefined, { signal });
  const tookMs = nowMs() - beganMs;
  const each = used().map((now, i) => ({
    nodeId: voters[i]?.nodeId,
    daemon: ((now.daemon - (before[i]?.daemon ?? 0)) / tookMs) * 100,
    etcd: ((now.etcd - (before[i]?.etcd ?? 0)) / tookMs) * 100,
  }));
  const resident = Math.max(...voters.map(({ daemon }) => residentBytes(daemon))) / 1e6;
  const after = await leaderOf(cluster);
  if (after !== leader) throw new Error(`the leader changed from ${leader} to ${after} during the measurement`);
  return {
    etcds: each.reduce((sum, { etcd }) => sum + etcd, 0),
    daemons: each.reduce((sum, { daemon }) => sum + daemon, 0),
    leader: each.find(({ nodeId }) => nodeId === leader)?.daemon ?? Number.NaN,
    resident,
  };
}

/** Throws unless there is a leader and every voter is healthy. */
async function leaderOf(cluster: DevCluster): Promise<string> {
  const { leader, voters, healthyVoters } = (await cluster.status()).cluster;
  if (leader !== null && healthyVoters === voters) return leader;
  throw new Error(`${healthyVoters} of ${voters} voters are healthy, the leader is ${leader}\n${cluster.logs(15)}`);
}
