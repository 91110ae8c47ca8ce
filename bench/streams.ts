import { type ChildProcess, execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { nodePaths } from '../src/base/paths.ts';
import { type Bootstrap, bootstrapPaths } from '../src/cluster/members/bootstrap-files.ts';
import { readVersion } from '../test/support/builds.ts';
import { dist } from '../test/support/cli.ts';
import type { DevCluster } from '../test/support/dev-cluster.ts';
import { answer, forkMain } from './fork.ts';
import { type BenchContext, type Benchmark, benchCluster } from './harness.ts';
import type { Counts, StreamsOptions } from './streams-main.ts';
import { untilIdle, voterCosts } from './voters.ts';

/** The product's defaults. */
const [heartbeatMs, leaseMs] = [5000, 5000];
const streamsCount = 1_000;
const idleMs = 60_000;
/** Settling time after all workers have attached, while their records are first written and read. */
const warmUpMs = 15_000;

/** Measures voters under more workers than one machine can run. One process opens all the streams. */
export const streams: Benchmark = {
  name: 'streams',
  title: `three voters that serve ${streamsCount} workers for a minute`,
  runs: 1,
  figures: {
    daemons: {
      what: `processor use of three voters together for the heartbeats of ${streamsCount} workers`,
      published: true,
      unit: '% of one core',
    },
    etcds: { what: `${streamsCount} streams: CPU of all etcds together, above idle`, unit: '% of one core' },
    resident: {
      what: `resident memory of the largest daemon when three voters serve ${streamsCount} workers`,
      published: true,
      unit: 'MB',
    },
    late: {
      what: `${streamsCount} streams: reports that were not answered within one heartbeat`,
      unit: 'reports',
    },
  },
  async open(bench) {
    checkDescriptors();
    const cluster = await benchCluster(bench, heartbeatMs);
    await untilIdle(cluster, bench.signal);
    const workers = Array.from({ length: streamsCount }, (_, index) => `s${index + 1}`);
    admitWorkers(cluster, workers);
    return async () => {
      const idle = await voterCosts(cluster, idleMs, bench.signal);
      const load = await startLoad(bench, cluster, workers, { heartbeatMs, leaseMs });
      await sleep(warmUpMs, undefined, { signal: bench.signal });
      load.send('count');
      const busy = await voterCosts(cluster, idleMs, bench.signal);
      load.send('tell');
      const counts = (await answer(load)) as Counts;
      const { nodes } = await cluster.status();
      const activeCount = nodes.filter(({ nodeId, status }) => workers.includes(nodeId) && status === 'active').length;
      if (activeCount < streamsCount)
        throw new Error(`the cluster knows ${activeCount} of ${streamsCount} workers: ${counts.problem}`);
      load.kill();
      if (counts.late > 0) console.error(`  ${counts.late} of ${counts.sent} reports were late: ${counts.problem}`);
      return {
        daemons: busy.daemons - idle.daemons,
        etcds: busy.etcds - idle.etcds,
        resident: busy.resident,
        late: counts.late,
      };
    };
  },
};

/** Checks the open file limit, because each stream needs a descriptor in the load generator. */
function checkDescriptors(): void {
  const most = execFileSync('sh', ['-c', 'ulimit -n'], { encoding: 'utf8' }).trim();
  const needed = streamsCount + 200;
  if (most === 'unlimited' || Number(most) >= needed) return;
  throw new Error(
    `the open file limit is ${most}, but ${needed} is required: run \`ulimit -n ${needed}\` and try again`,
  );
}

/** Names them as members in the voters' own files, as cluster creation does, so that they need no approval. */
export function admitWorkers(cluster: DevCluster, workers: string[]): void {
  for (const { base } of cluster.nodes) {
    const { bootstrap } = bootstrapPaths(nodePaths(base).data);
    const before = JSON.parse(readFileSync(bootstrap, 'utf8')) as Bootstrap;
    writeFileSync(bootstrap, JSON.stringify({ ...before, nodes: [...before.nodes, ...workers] }));
  }
}

/** Starts the synthetic workers. Returns when the first report of each has been answered. */
export async function startLoad(
  bench: BenchContext,
  cluster: DevCluster,
  workers: string[],
  times: { heartbeatMs: number; leaseMs: number },
): Promise<ChildProcess> {
  const { buildHash, version, gitCommit } = readVersion(dist);
  const options: StreamsOptions = {
    ca: join(cluster.dir, 'ca'),
    voters: cluster.nodes.map(({ address }) => address),
    workers,
    ...times,
    release: { buildHash, version, gitCommit },
  };
  return forkMain(bench, 'streams-main.ts', options);
}
