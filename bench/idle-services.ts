/**
 * Measures one host with 50 idle services, beside the build in the directory BENCH_BASELINE. Both run at once, so other
 * load affects them alike. Without the variable both are this build, which shows the noise.
 */
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { openSession } from '../scripts/lib/shop.ts';
import { createEtcdStore } from '../src/adapters/etcd/store.ts';
import { systemClock } from '../src/adapters/system-clock.ts';
import { loadTls } from '../src/api/tls.ts';
import { keys } from '../src/base/store-keys.ts';
import { startDevCluster, stopDevCluster } from '../test/support/dev-cluster.ts';
import { votersOf } from '../test/support/write-probe.ts';
import { addServices, measureIdle } from './deploy.ts';
import type { BenchContext, Benchmark } from './harness.ts';

const idleMs = 60_000;
const writesUnit = 'per minute';

export const idleServices: Benchmark = {
  name: 'idle-services',
  title: 'one host with 50 idle services, each with a domain and ten with a database, beside BENCH_BASELINE',
  runs: 5,
  figures: {
    cpu: { what: 'processor use of the daemon', unit: '% of one core' },
    ratio: { what: 'the same, relative to the baseline', unit: '%' },
    writes: { what: 'writes to the store', unit: writesUnit },
    baselineWrites: { what: 'the same for the baseline', unit: writesUnit },
  },
  async open(bench) {
    const hosts = await Promise.all([openHost(bench, 'own'), openHost(bench, 'baseline', process.env.BENCH_BASELINE)]);
    await sleep(idleMs, undefined, { signal: bench.signal });
    return async () => {
      const [own, baseline] = await Promise.all([hosts[0](), hosts[1]()]);
      return { ...own, ratio: (100 * own.cpu) / baseline.cpu, baselineWrites: baseline.writes };
    };
  },
};

/** Returns a function that measures a minute. */
async function openHost(
  bench: BenchContext,
  name: string,
  build?: string,
): Promise<() => Promise<{ cpu: number; writes: number }>> {
  const dir = join(bench.dir, name);
  bench.defer(() => stopDevCluster(dir));
  const bundle = build === undefined ? {} : { bundle: resolve(build, 'index.js') };
  const cluster = await startDevCluster({ nodes: 1, heartbeatMs: 5_000, dir, signal: bench.signal, ...bundle });
  const [node] = cluster.nodes;
  if (node === undefined) throw new Error('the cluster has no nodes');
  const run = { ...bench, dir: join(bench.dir, `apps-${name}`), cluster, session: await openSession(cluster) };
  bench.defer(() => run.session.close());
  await addServices(run, node, 50, (shop) => ({ domain: `${shop}.localhost`, database: /[05]$/.test(shop) }));
  const { endpoints, tls } = votersOf(cluster);
  const store = createEtcdStore({ endpoints, tls: loadTls(tls), clock: systemClock });
  bench.defer(() => store.close());
  const revision = async (): Promise<number> => (await store.changes(keys.epoch, 0)).revision;
  return async () => {
    const [before, beganMs] = [await revision(), systemClock.nowMs()];
    const { daemonCores } = await measureIdle(run, node, idleMs);
    const minutes = (systemClock.nowMs() - beganMs) / 60_000;
    return { cpu: 100 * daemonCores, writes: ((await revision()) - before) / minutes };
  };
}
