import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { makeBuild } from '../test/support/builds.ts';
import { waitFor } from '../test/support/wait.ts';
import { startWriteProbe } from '../test/support/write-probe.ts';
import { rollMembers } from './bare-roll.ts';
import { type Benchmark, benchCluster } from './harness.ts';
import { mustUpdate, timesOf } from './updates.ts';

const idleMs = 3_000;

interface Variant {
  name: string;
  what: string;
  inMemory: boolean;
  runs: number;
}

/** Measures a client's write gaps during a bare rolling restart of etcd and during an update. */
function benchmark(variant: Variant): Benchmark {
  return {
    name: variant.name,
    title: `longest gap between two acknowledged writes through a whole update of three voters, ${variant.what}`,
    runs: variant.runs,
    figures: {
      gap: {
        what: `longest gap between two writes to the store during an update, with ${variant.what}`,
        published: true,
        unit: 'ms',
      },
      bare: {
        what: 'longest gap during a bare rolling restart of etcd with Raft leadership transfers',
        unit: 'ms',
      },
      ratio: {
        what: 'the gap during an update, as a multiple of the gap in the bare restart',
        unit: 'x',
      },
      calm: { what: 'longest gap in three seconds without an update', unit: 'ms' },
      pause: { what: "the client's own longest pause for garbage collection during an update", unit: 'ms' },
      staging: { what: 'staging a small change on three nodes under that client', unit: 's' },
      lost: {
        what: `acknowledged writes lost during an update, with ${variant.what}`,
        unit: 'writes',
      },
    },
    async open(bench) {
      const cluster = await benchCluster(bench, 1000, { inMemory: variant.inMemory });
      return async (n) => {
        const build = await makeBuild({ to: join(bench.dir, `build-${n}`), note: `${variant.name} run ${n}` });
        const probe = await startWriteProbe(cluster, { prefix: `/probe/${n}/` });
        bench.defer(() => probe.kill());
        // The client's first failover compiles its error handling, which would lengthen the gap of the bare restart.
        await rollMembers(cluster, cluster.nodes.slice(0, 1));
        probe.resetGap();
        await sleep(idleMs, undefined, { signal: bench.signal });
        const calm = (await probe.report()).longestGapMs;
        probe.resetGap();
        await rollMembers(cluster);
        const bare = (await probe.report()).longestGapMs;
        await waitFor('a healthy cluster', async () => (await cluster.status()).cluster.healthyVoters === 3, {
          timeoutMs: 60_000,
        });
        probe.resetGap();
        const record = await mustUpdate(cluster, build, bench.signal);
        const { longestGapMs: gap, longestPauseMs: pause, lost } = await probe.stop();
        const staging = (await timesOf(cluster, record)).stagingMs / 1000;
        return { gap, bare, ratio: gap / bare, calm, pause, lost, staging };
      };
    },
  };
}

/** Keeps the data in memory, because a shared disk stalls all three members at once, unlike separate hosts. */
export const writeGap = benchmark({
  name: 'write-gap',
  what: 'the store in memory',
  inMemory: true,
  runs: 30,
});

/** The same on the shared disk, for comparison. */
export const writeGapOnDisk = benchmark({
  name: 'write-gap-disk',
  what: 'the store on one shared disk',
  inMemory: false,
  runs: 3,
});
