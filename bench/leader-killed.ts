import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { UpdateEvent } from '../src/cluster/update/record.ts';
import { createFaultInjector } from '../test/faults/support/fault-injector.ts';
import { waitForHealthyCluster } from '../test/faults/support/invariants.ts';
import { type Build, makeBuild } from '../test/support/builds.ts';
import { spawnCli } from '../test/support/cli.ts';
import type { DevCluster } from '../test/support/dev-cluster.ts';
import { nowMs } from '../test/support/wait.ts';
import { type BenchContext, type Benchmark, benchCluster } from './harness.ts';

/** Measures the failover time when the leader and its etcd die during an update. */
export const leaderKilled: Benchmark = {
  name: 'leader-killed',
  title: 'the leader killed in mid-update: time until the next leader acts',
  runs: 3,
  figures: {
    killed: {
      what: 'time until an update continues after the leader is killed and restarted',
      unit: 's',
    },
    dark: {
      what: 'time until an update continues after the leader loses power',
      published: true,
      unit: 's',
    },
  },
  async open(bench) {
    const cluster = await benchCluster(bench, 1000);
    const faults = createFaultInjector(cluster.nodes);
    return async (n) => {
      const build = (kind: string) =>
        makeBuild({ to: join(bench.dir, `build-${kind}-${n}`), note: `leader-killed ${kind} run ${n}` });
      const killed = await untilNextActs(bench, cluster, await build('killed'), (leader) => faults.kill(leader));
      const dark = await untilNextActs(
        bench,
        cluster,
        await build('dark'),
        (leader) => faults.powerOff(leader),
        () => faults.mend(),
      );
      return { killed, dark };
    };
  },
};

/** Kills the leader once the first node is on trial. Returns the seconds until the next leader's first event. */
async function untilNextActs(
  bench: BenchContext,
  cluster: DevCluster,
  build: Build,
  kill: (leader: string) => void,
  mend: () => void = () => undefined,
): Promise<number> {
  const leader = (await waitForHealthyCluster(cluster)).cluster.leader ?? '';
  const child = spawnCli(['update', build.dir, '--yes', '--json'], { config: cluster.config, signal: bench.signal });
  child.on('error', () => undefined);
  child.stderr?.resume();
  const ended = new Promise<number | null>((resolve) => child.once('close', resolve));
  let fault: { atMs: number; epoch: number } | undefined;
  let next: number | undefined;
  for await (const line of createInterface({ input: child.stdout ?? process.stdin })) {
    const atMs = nowMs();
    const { event } = JSON.parse(line) as { event?: UpdateEvent };
    if (event === undefined) continue;
    // A node on trial is up again, so a quorum remains without the leader. If both were down, the leader's lease would
    // restart when the quorum returned.
    if (fault === undefined && event.phase === 'trial') {
      fault = { atMs, epoch: event.epoch };
      kill(leader);
    } else if (fault !== undefined && next === undefined && event.epoch > fault.epoch) {
      next = atMs - fault.atMs;
      mend();
    }
  }
  const code = await ended;
  // The update may fail (exit code 4) after seconds without a leader. Only the failover matters here.
  if (next === undefined || (code !== 0 && code !== 4)) {
    const seen = next === undefined ? 'no other leader acted' : 'another leader acted';
    throw new Error(`${seen}; the update ended with exit code ${code}\n${cluster.logs(15)}`);
  }
  return next / 1000;
}
