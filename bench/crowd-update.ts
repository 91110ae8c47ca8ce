import { join } from 'node:path';
import { makeBuild } from '../test/support/builds.ts';
import { etcdOf } from '../test/support/processes.ts';
import { type Benchmark, benchCluster } from './harness.ts';
import { traceNode } from './trace.ts';
import { floorsMs, mustUpdate, timesOf } from './updates.ts';
import { untilIdle } from './voters.ts';

/** The product's default, because the minimum time depends on the heartbeat interval. */
const heartbeatMs = 5000;
const workers = 20;
const atOnce = 5;

/** Measures the updater's overhead when it updates voters one at a time and workers in waves. */
export const crowdUpdate: Benchmark = {
  name: 'crowd-update',
  title: `an update of three voters and ${workers} workers, ${atOnce} workers at once`,
  runs: 1,
  figures: {
    ratio: {
      what: `update of 3 voters and ${workers} workers, ${atOnce} at once: its time with staging, as a multiple of the minimum`,
      unit: 'x',
    },
    took: {
      what: `update of claudecluster on 3 voters and ${workers} workers, ${atOnce} workers at once`,
      unit: 's',
    },
    staging: { what: 'staging before the first node is drained', unit: 's' },
  },
  async open(bench) {
    const cluster = await benchCluster(bench, heartbeatMs, { workers });
    await untilIdle(cluster, bench.signal);
    return async (n) => {
      const build = await makeBuild({ to: join(bench.dir, `build-${n}`), note: `crowd-update run ${n}` });
      const atOnceOf = cluster.nodes.map(({ base }) => (etcdOf(base) === undefined ? atOnce : 1));
      const traces = cluster.nodes.map(traceNode);
      const record = await mustUpdate(cluster, build, bench.signal, ['--max-unavailable-workers', String(atOnce)]);
      const floors = floorsMs(traces, build, heartbeatMs);
      for (const trace of traces) trace.close();
      const floorMs = floors.reduce((sum, ms, i) => sum + ms / (atOnceOf[i] ?? 1), 0);
      const { walkMs, stagingMs } = await timesOf(cluster, record);
      return { ratio: (walkMs + stagingMs) / floorMs, took: (walkMs + stagingMs) / 1000, staging: stagingMs / 1000 };
    };
  },
};
