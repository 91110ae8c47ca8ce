import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createEtcdStore } from '../src/adapters/etcd/store.ts';
import { systemClock } from '../src/adapters/system-clock.ts';
import { loadTls } from '../src/api/tls.ts';
import { keys } from '../src/base/store-keys.ts';
import type { DevCluster } from '../test/support/dev-cluster.ts';
import { nowMs } from '../test/support/wait.ts';
import { votersOf } from '../test/support/write-probe.ts';
import { answer, forkMain } from './fork.ts';
import { type BenchContext, type Benchmark, benchCluster } from './harness.ts';
import type { SiegeCounts, SiegeOptions } from './siege-main.ts';
import { admitWorkers, startLoad } from './streams.ts';
import type { Counts } from './streams-main.ts';
import { untilIdle } from './voters.ts';

const heartbeatMs = 1_000;
const measureMs = 30_000;
/** How long the load takes to ramp up. */
const riseMs = 5_000;
const attackers = { handshakes: 1_000, viewers: 4, calls: 16 };
const workers = ['s1', 's2', 's3'];

/** Measures heartbeats on one cluster, first without load and then under hostile load. */
export const siege: Benchmark = {
  name: 'siege',
  title: `three voters with ${attackers.handshakes} open handshakes and ${attackers.viewers * attackers.calls} calls of viewers on each, for ${measureMs / 1_000} s`,
  runs: 3,
  figures: {
    peace: { what: 'longest time between two 1 s heartbeats of a voter, without load', unit: 'ms' },
    voters: {
      what: 'the same under load from pending handshakes and viewer calls, as a multiple',
      unit: 'x',
    },
    answered: { what: "longest time until a worker's heartbeat was answered, without load", unit: 'ms' },
    workers: {
      what: `longest wait for the answer to a worker's heartbeat, with ${attackers.handshakes} open handshakes and ${attackers.viewers * attackers.calls} calls of viewers on each voter`,
      published: true,
      unit: 'ms',
    },
    leaders: { what: 'leader changes under that load', unit: 'changes' },
    calls: { what: 'viewer calls answered by all voters under that load', unit: 'calls a second' },
  },
  async open(bench) {
    const cluster = await benchCluster(bench, heartbeatMs);
    await untilIdle(cluster, bench.signal);
    admitWorkers(cluster, workers);
    const load = await startLoad(bench, cluster, workers, { heartbeatMs, leaseMs: 5_000 });
    return async () => {
      const baseline = await measure(cluster, load, bench.signal);
      const generator = await attack(bench, cluster);
      await sleep(riseMs, undefined, { signal: bench.signal });
      const before = await countsOf(generator);
      const underLoad = await measure(cluster, load, bench.signal);
      const after = await countsOf(generator);
      generator.kill();
      console.error(`  ${after.begun} handshakes begun, ${after.refused} calls refused`);
      await sleep(riseMs, undefined, { signal: bench.signal });
      return {
        peace: baseline.longestMs,
        voters: underLoad.longestMs / baseline.longestMs,
        answered: baseline.slowestMs,
        workers: underLoad.slowestMs,
        leaders: underLoad.leaders,
        calls: (after.answered - before.answered) / (measureMs / 1_000),
      };
    };
  },
};

function attack(bench: BenchContext, cluster: DevCluster): Promise<ChildProcess> {
  const voters = cluster.nodes.map(({ address }) => address);
  const options: SiegeOptions = { ca: join(cluster.dir, 'ca'), voters, ...attackers };
  return forkMain(bench, 'siege-main.ts', options);
}

async function countsOf(generator: ChildProcess): Promise<SiegeCounts> {
  generator.send('tell');
  return (await answer(generator)) as SiegeCounts;
}

interface Measured {
  /** The longest gap between two stored heartbeats of one voter. */
  longestMs: number;
  /** The longest response time for a worker's heartbeat. */
  slowestMs: number;
  /** The number of leader changes. */
  leaders: number;
}

async function measure(cluster: DevCluster, load: ChildProcess, signal: AbortSignal): Promise<Measured> {
  const { endpoints, tls } = votersOf(cluster);
  const store = createEtcdStore({ endpoints, tls: loadTls(tls), clock: systemClock });
  const epoch = async (): Promise<number> => Number((await store.get(keys.epoch))?.value);
  const lastMs = new Map<string, { revision: number; atMs: number }>();
  let longestMs = 0;
  try {
    const firstEpoch = await epoch();
    load.send('count');
    const until = nowMs() + measureMs;
    while (nowMs() < until) {
      for (const { key, modRevision } of await store.list(keys.nodes, { keysOnly: true })) {
        if (workers.includes(key.slice(keys.nodes.length))) continue; // written when something in them changes
        const last = lastMs.get(key);
        if (last?.revision === modRevision) continue;
        const atMs = nowMs();
        if (last !== undefined) longestMs = Math.max(longestMs, atMs - last.atMs);
        lastMs.set(key, { revision: modRevision, atMs });
      }
      await sleep(10, undefined, { signal });
    }
    load.send('tell');
    const { slowestMs, problem } = (await answer(load)) as Counts;
    if (problem !== '') throw new Error(`a worker's heartbeat failed: ${problem}`);
    return { longestMs, slowestMs, leaders: (await epoch()) - firstEpoch };
  } finally {
    await store.close();
  }
}
