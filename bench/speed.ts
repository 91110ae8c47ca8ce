/** Alternates updates in a cluster of the last release and in one of this build, and prints a process trace of each. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { makeBuild } from '../test/support/builds.ts';
import { dist } from '../test/support/cli.ts';
import { type DevCluster, startDevCluster, stopDevCluster } from '../test/support/dev-cluster.ts';
import { processesUsing } from '../test/support/processes.ts';
import { nowMs } from '../test/support/wait.ts';
import { buildOf } from '../test/versions/support/build.ts';
import { lastRelease } from '../test/versions/support/select-releases.ts';
import type { BenchContext, Benchmark } from './harness.ts';
import { formatTrace, type TracedProcess, traceProcesses } from './process-trace.ts';
import { timesOf } from './updates.ts';

const baseline = lastRelease().name;
/** A node verifies its release within 15 s of its start. */
const warmUpMs = 16_000;
/** An error in the idle rate counts for the whole update. */
const idleMs = 9_000;

interface Side {
  name: string;
  build: string;
  cluster: DevCluster;
}

export const speed: Benchmark = {
  name: 'speed',
  title: `alternating updates of three nodes on release ${baseline} and on this build, with a heartbeat of 1 s`,
  runs: 7,
  figures: {
    took: {
      what: 'update of claudecluster on three nodes with a heartbeat of 1 s, the whole command',
      unit: 's',
    },
    tookRatio: { what: `the same, as a multiple of release ${baseline}`, unit: 'x' },
    staging: { what: 'its staging', unit: 's' },
    stagingRatio: { what: `the same, as a multiple of release ${baseline}`, unit: 'x' },
    cpu: { what: 'CPU time per node: all processes with etcd and the command, above idle', unit: 's' },
    cpuRatio: { what: `the same, as a multiple of release ${baseline}`, unit: 'x' },
    starts: { what: 'starts of Node.js per node', unit: 'starts' },
    startsRatio: { what: `the same, as a multiple of release ${baseline}`, unit: 'x' },
  },
  async open(bench) {
    const before = await startSide(bench, baseline, (await buildOf(lastRelease())).dir);
    const now = await startSide(bench, 'this-build', dist);
    await sleep(warmUpMs, undefined, { signal: bench.signal });
    return async (n) => {
      const old = await measure(bench, before, n);
      const own = await measure(bench, now, n);
      const ratios = Object.entries(own).map(([name, value]) => [`${name}Ratio`, value / Number(old[name])]);
      return { ...own, ...Object.fromEntries(ratios) };
    };
  },
};

async function startSide(bench: BenchContext, name: string, build: string): Promise<Side> {
  const [dir, bundle] = [join(bench.dir, name), join(build, 'index.js')];
  bench.defer(() => stopDevCluster(dir, { bundle }));
  const cluster = await startDevCluster({ dir, bundle, signal: bench.signal });
  // Run commands as the cluster's bin/claudecluster does: from the release of its first node.
  return { name, build, cluster: cluster.through(join(dir, 'n1/dist/index.js')) };
}

const cpuOf = (processes: TracedProcess[]): number => processes.reduce((sum, { cpuMs }) => sum + cpuMs, 0);

async function measure({ dir, signal }: BenchContext, side: Side, n: number): Promise<Record<string, number>> {
  const { name, cluster } = side;
  const build = await makeBuild({ from: side.build, to: join(dir, `build-${n}-${name}`), note: `speed run ${n}` });
  const trace = (): (() => TracedProcess[]) => traceProcesses(processesUsing(cluster.dir).map(({ pid }) => pid));
  const endIdle = trace();
  await sleep(idleMs, undefined, { signal });
  const idleCores = cpuOf(endIdle().filter(({ startMs }) => startMs === 0)) / idleMs;
  const endUpdate = trace();
  const beganMs = nowMs();
  const { code, stderr } = await cluster.cli(['update', build.dir, '--yes'], { signal, timeoutMs: 600_000 });
  const [tookMs, processes] = [nowMs() - beganMs, endUpdate()];
  if (code !== 0) throw new Error(`the update of ${name} ended with exit code ${code}\n${stderr}\n${cluster.logs(15)}`);
  if (n === 0) console.error(`${name}:\n${formatTrace(processes)}`);
  const nodes = cluster.nodes.length;
  return {
    took: tookMs / 1000,
    staging: (await timesOf(cluster, await cluster.record())).stagingMs / 1000,
    cpu: (cpuOf(processes) - idleCores * tookMs) / 1000 / nodes,
    starts: processes.filter(({ isNode, startMs }) => isNode && startMs > 0).length / nodes,
  };
}
