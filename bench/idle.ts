import { setTimeout as sleep } from 'node:timers/promises';
import type { DevNode } from '../test/support/dev-cluster.ts';
import { cpuMs, daemonOf, residentBytes, startedAtMs } from '../test/support/processes.ts';
import { nowMs, waitFor } from '../test/support/wait.ts';
import { type Benchmark, benchCluster } from './harness.ts';
import { traceNode } from './trace.ts';

const idleMs = 60_000;
/** Within this time after its start a daemon verifies its release, and V8 frees what the start needed. */
const warmUpMs = 20_000;

/** Measures a daemon's idle CPU and memory, excluding its etcd process, and its startup time. */
export const idle: Benchmark = {
  name: 'idle',
  title: 'a node daemon that is idle for a minute, and one that starts with a member that has data',
  runs: 3,
  figures: {
    resident: {
      what: 'resident memory of an idle daemon, without its etcd',
      unit: 'MB',
    },
    cpu: {
      what: 'processor use of an idle daemon, without its etcd',
      unit: '% of one core',
    },
    cpuAtFirst: {
      what: 'the same in the first minute, which includes the work that follows a start',
      unit: '% of one core',
    },
    ready: {
      what: "time until a restarted voter's daemon is ready",
      unit: 's',
    },
  },
  async open(bench) {
    const cluster = await benchCluster(bench, 5000);
    return async (n) => {
      const daemons = cluster.nodes.map(({ base }) => mustFind(base));
      const busiest = async (afterMs: number): Promise<number> => {
        await sleep(afterMs, undefined, { signal: bench.signal });
        const [before, beganMs] = [daemons.map(cpuMs), nowMs()];
        await sleep(idleMs, undefined, { signal: bench.signal });
        return (Math.max(...daemons.map((pid, i) => cpuMs(pid) - (before[i] ?? 0))) / (nowMs() - beganMs)) * 100;
      };
      const [cpuAtFirst, cpu] = await Promise.all([busiest(0), busiest(warmUpMs)]);
      const resident = Math.max(...daemons.map(residentBytes)) / 1e6;
      const node = cluster.nodes[n % cluster.nodes.length];
      if (node === undefined) throw new Error('the cluster has no nodes');
      return { resident, cpu, cpuAtFirst, ready: (await restart(node)) / 1000 };
    };
  },
};

/** Stops a daemon with SIGTERM. Returns the time from exec until its successor is healthy, in ms. */
async function restart(node: DevNode): Promise<number> {
  const trace = traceNode(node);
  const old = mustFind(node.base);
  process.kill(old, 'SIGTERM');
  const timeoutMs = 30_000;
  const pid = await waitFor(
    'the next daemon',
    () => {
      const found = daemonOf(node.base)?.pid;
      return found === old ? undefined : found;
    },
    { timeoutMs },
  );
  const began = startedAtMs(pid);
  const healthy = await waitFor(
    'the daemon to be healthy',
    () => trace.moments.find((moment) => moment.kind === 'healthy' && moment.atMs > began),
    { timeoutMs },
  );
  trace.close();
  return healthy.atMs - began;
}

function mustFind(base: string): number {
  const found = daemonOf(base);
  if (found === undefined) throw new Error(`no daemon runs in ${base}`);
  return found.pid;
}
