import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { UpdateEvent } from '../src/cluster/update/record.ts';
import { waitForHealthyCluster } from '../test/faults/support/invariants.ts';
import { spawnCli } from '../test/support/cli.ts';
import type { DevCluster } from '../test/support/dev-cluster.ts';
import { type BenchContext, type Benchmark, benchCluster } from './harness.ts';
import { buildWithPayload } from './payload.ts';

const size = { files: 50, fileBytes: 1_000_000 };
const payloadBytes = size.files * size.fileBytes;
/** How many nodes stage the release, including the leader, which already has it. */
const counts = [1, 3, 7, 15];
const all = Math.max(...counts);

/** Measures how a large release fans out to many nodes. */
export const spread: Benchmark = {
  name: 'spread',
  title: `staging of a release of ${payloadBytes / 1e6} MB on ${counts.join(', ')} nodes`,
  runs: 1,
  figures: {
    ...Object.fromEntries(
      counts.map((nodes) => [
        `depth${nodes}`,
        {
          what: `a release of ${payloadBytes / 1e6} MB on ${nodes} node${nodes > 1 ? 's' : ''}: sequential transfers`,
          unit: 'transfers',
        },
      ]),
    ),
    atOnce: { what: 'transfers that one source served at a time, at most', unit: 'transfers' },
    served: { what: `transfers that one source served for ${all} nodes, at most`, unit: 'transfers' },
    sent: { what: `bytes that one source sent for ${all} nodes, at most`, unit: 'MB' },
    took: { what: `staging on ${all} nodes of one machine`, unit: 's' },
  },
  async open(bench) {
    const cluster = await benchCluster(bench, 1000, { workers: all - 3 });
    return async (n) => {
      const trees = new Map<number, Tree>();
      for (const nodes of counts) trees.set(nodes, await stageOn(bench, cluster, nodes, n));
      const largest = trees.get(all);
      if (largest === undefined) throw new Error('nothing was staged');
      return {
        ...Object.fromEntries([...trees].map(([nodes, { transfers }]) => [`depth${nodes}`, depthOf(transfers)])),
        atOnce: Math.max(...[...trees.values()].map(({ transfers }) => atOnceOf(transfers))),
        served: Math.max(...bySource(largest.transfers).map((served) => served.length)),
        sent: Math.max(...bySource(largest.transfers).map(bytesOf)) / 1e6,
        took: largest.tookMs / 1000,
      };
    };
  },
};

/** One transfer between two nodes. `began` and `ended` are event numbers, which order the transfers. */
interface Transfer {
  from: string;
  to: string;
  began: number;
  ended: number;
  bytes: number;
}

interface Tree {
  transfers: Transfer[];
  tookMs: number;
}

/** Starts an update of `nodes` nodes and aborts it once all are staged. */
async function stageOn(bench: BenchContext, cluster: DevCluster, nodes: number, n: number): Promise<Tree> {
  const leader = (await waitForHealthyCluster(cluster)).cluster.leader ?? '';
  // Fresh random data, or a source would send only what changed.
  const build = await buildWithPayload(join(bench.dir, `build-${n}-${nodes}`), size);
  const others = cluster.nodes.map(({ nodeId }) => nodeId).filter((nodeId) => nodeId !== leader);
  const only = [leader, ...others.slice(0, nodes - 1)];
  // With a rehearsal, every node is staged before the first one switches.
  const child = spawnCli(['update', build.dir, '--yes', '--json', '--rehearse', '--only', ...only], {
    config: cluster.config,
    signal: bench.signal,
  });
  child.on('error', () => undefined);
  child.stderr?.resume();
  const ended = new Promise<number | null>((resolve) => child.once('close', resolve));
  const events: UpdateEvent[] = [];
  const staged = new Map<string, UpdateEvent>();
  let aborted: ReturnType<DevCluster['cli']> | undefined;
  for await (const line of createInterface({ input: child.stdout ?? process.stdin })) {
    const { event } = JSON.parse(line) as { event?: UpdateEvent };
    if (event === undefined) continue;
    events.push(event);
    if (event.phase === 'staged' && event.nodeId !== null) staged.set(event.nodeId, event);
    if (staged.size === nodes) aborted ??= cluster.cli(['updates', 'abort']);
  }
  const code = await ended;
  await aborted;
  if (staged.size < nodes) {
    throw new Error(`${staged.size} of ${nodes} nodes staged, exit code ${code}\n${cluster.logs(15)}`);
  }
  const { tasks } = await cluster.record();
  const bytes = new Map(tasks.map(({ nodeId, bytesTransferred }) => [nodeId, bytesTransferred]));
  const transfers = events.flatMap(({ step, number }) => {
    const to = step?.kind === 'stage' ? (step.nodes[0]?.nodeId ?? '') : '';
    // A node that already has the release verifies it and needs no source.
    if (step?.kind !== 'stage' || step.from === to) return [];
    return [{ from: step.from, to, began: number, ended: staged.get(to)?.number ?? number, bytes: bytes.get(to) ?? 0 }];
  });
  const times = [events.find(({ step }) => step?.kind === 'stage'), ...staged.values()];
  const atMs = times.map((event) => Date.parse(event?.at ?? ''));
  return { transfers, tookMs: Math.max(...atMs) - Math.min(...atMs) };
}

/**
 * Returns the length of the longest chain of dependent transfers. A transfer depends on an earlier one that its source
 * received or served. `transfers` must be in start order.
 */
function depthOf(transfers: Transfer[]): number {
  const depths = new Map<Transfer, number>();
  for (const one of transfers) {
    const before = transfers.filter(
      ({ from, to, ended }) => ended < one.began && (to === one.from || from === one.from),
    );
    depths.set(one, 1 + Math.max(0, ...before.map((each) => depths.get(each) ?? 0)));
  }
  return Math.max(0, ...depths.values());
}

const bySource = (transfers: Transfer[]): Transfer[][] =>
  [...new Set(transfers.map(({ from }) => from))].map((from) => transfers.filter((one) => one.from === from));

const bytesOf = (transfers: Transfer[]): number => transfers.reduce((sum, { bytes }) => sum + bytes, 0);

/** Returns the highest number of concurrent transfers from one source. */
function atOnceOf(transfers: Transfer[]): number {
  const beside = (one: Transfer): number =>
    transfers.filter(({ from, began, ended }) => from === one.from && began <= one.began && ended > one.began).length;
  return Math.max(0, ...transfers.map(beside));
}
