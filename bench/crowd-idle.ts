import { type Benchmark, benchCluster } from './harness.ts';
import { untilIdle, type VoterCosts, voterCosts } from './voters.ts';

const idleMs = 60_000;
/** Workers of each cluster, one cluster after the other. */
const crowds = [0, 10, 30];
const most = Math.max(...crowds);

/** Measures the CPU that idle workers cost the voters. */
export const crowdIdle: Benchmark = {
  name: 'crowd-idle',
  title: `three voters with ${crowds.join(', ')} workers, each cluster idle for a minute`,
  runs: 1,
  figures: {
    ...Object.fromEntries(
      crowds.flatMap((workers) => [
        [`etcds${workers}`, { what: `idle with ${workers} workers: all etcds together`, unit: '% of one core' }],
        [`leader${workers}`, { what: `idle with ${workers} workers: the leader's daemon`, unit: '% of one core' }],
      ]),
    ),
    atLeader: {
      what: 'processor use that each idle worker adds on the leader',
      unit: '% of one core',
    },
    // A smaller value is indistinguishable from noise in one minute.
    atEtcd: { what: 'CPU that one idle worker adds on all etcds', unit: '% of one core' },
  },
  async open(bench) {
    return async () => {
      const costs = new Map<number, VoterCosts>();
      for (const workers of crowds) {
        const cluster = await benchCluster(bench, 5000, { workers });
        await untilIdle(cluster, bench.signal);
        costs.set(workers, await voterCosts(cluster, idleMs, bench.signal));
        await cluster.stop();
      }
      const perWorker = (of: 'leader' | 'etcds'): number =>
        ((costs.get(most)?.[of] ?? Number.NaN) - (costs.get(0)?.[of] ?? Number.NaN)) / most;
      return {
        ...Object.fromEntries(
          [...costs].flatMap(([workers, { etcds, leader }]) => [
            [`etcds${workers}`, etcds],
            [`leader${workers}`, leader],
          ]),
        ),
        atLeader: perWorker('leader'),
        atEtcd: perWorker('etcds'),
      };
    };
  },
};
