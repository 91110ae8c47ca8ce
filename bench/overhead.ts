import { join } from 'node:path';
import { makeBuild } from '../test/support/builds.ts';
import { type Benchmark, benchCluster } from './harness.ts';
import { traceNode } from './trace.ts';
import { floorsMs, mustUpdate, timesOf } from './updates.ts';

/** The product's default, because the minimum time depends on the heartbeat interval. */
const heartbeatMs = 5000;

/** Measures how far an update exceeds its minimum time: one restart and three heartbeats per node. */
export const overhead: Benchmark = {
  name: 'overhead',
  title: `time of an update over its minimum, with a heartbeat of ${heartbeatMs} ms`,
  runs: 3,
  figures: {
    overhead: {
      what: 'overhead of an update over its minimum time, excluding staging',
      unit: '%',
    },
    staging: { what: 'staging time, with all nodes still in service', unit: 's' },
  },
  async open(bench) {
    const cluster = await benchCluster(bench, heartbeatMs);
    return async (n) => {
      const build = await makeBuild({ to: join(bench.dir, `build-${n}`), note: `overhead run ${n}` });
      const traces = cluster.nodes.map(traceNode);
      const record = await mustUpdate(cluster, build, bench.signal);
      const floorMs = floorsMs(traces, build, heartbeatMs).reduce((sum, ms) => sum + ms, 0);
      for (const trace of traces) trace.close();
      const { walkMs, stagingMs } = await timesOf(cluster, record);
      return { overhead: (walkMs / floorMs - 1) * 100, staging: stagingMs / 1000 };
    };
  },
};
