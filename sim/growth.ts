/**
 * A bundle entry point that runs one fault-free update and prints its cost as one JSON line, for
 * `npm run bench -- --only growth`.
 *
 * node growth.cjs WORKERS AT-ONCE
 */
import './world/abort.ts';
import './world/shared.ts';
import { keys } from '../src/base/store-keys.ts';
import { defaultOptions } from '../src/cluster/update/options.ts';
import type { UpdateRecord } from '../src/cluster/update/record.ts';
import { whatIsLeft } from './world/operator.ts';
import { install } from './world/release-trees.ts';
import { nobody, type Proc } from './world/scheduler.ts';
import { side } from './world/side.ts';
import { readBack } from './world/texts.ts';
import type { World } from './world/types.ts';
import { openWorld } from './world/world.ts';

export interface Growth {
  /** Written to the store for the update, and calls that all voters made meanwhile, for each node. */
  bytesPerNode: number;
  callsPerNode: number;
  /** From the first node that was drained to the end, virtual ms. */
  tookMs: number;
  /** The lower bound: each node's restart and heartbeats, at the allowed concurrency. */
  floorMs: number;
  stagingMs: number;
}

const longestMs = 24 * 3_600_000;

/** Bytes of the update's own keys, calls of the voters' daemons, and the time of each restart. */
function watchCosts(world: World) {
  const seen = { bytes: 0, drainedMs: 0, restarts: new Map<string, number>() };
  const daemons: Proc[] = [];
  const asked = new Map<string, number>();
  const { checkers, store, sched } = world;
  const ours = [keys.update, `${keys.root}/tasks/`, `${keys.root}/events/`, keys.updates, keys.nodes];
  store.onPut = (key, value) => {
    // A voter writes its heartbeat in any case.
    if (!ours.some((prefix) => key.startsWith(prefix)) || key.startsWith(keys.node('n'))) return;
    seen.bytes += key.length + JSON.stringify(readBack(value)).length;
  };
  world.checkers = {
    ...checkers,
    daemonStarts: ({ host, proc }) => void (host.role === 'voter' && daemons.push(proc)),
    drained: () => {
      seen.drainedMs ||= sched.now();
    },
    restartAsked: ({ id }) => void asked.set(id, sched.now()),
    daemonHealthy: ({ host }) => {
      const atMs = asked.get(host.id);
      if (atMs !== undefined && !seen.restarts.has(host.id)) seen.restarts.set(host.id, sched.now() - atMs);
    },
  };
  const calls = (): number => daemons.reduce((sum, { calls }) => sum + calls, 0);
  return { seen, calls, known: (procs: Proc[]) => void daemons.push(...procs) };
}

function measure(workers: number, atOnce: number): Growth {
  // Uses the production timings. Here the heartbeat renews the lease; a real daemon renews it separately.
  const asked = { ...defaultOptions, maxUnavailableWorkers: atOnce };
  const world = openWorld(1, false, [side], { voters: 3, workers, heartbeatMs: 5_000, leaseMs: 15_000, asked });
  const { sched } = world;
  const run = (done: () => boolean): void => {
    sched.run(sched.now() + longestMs, done);
    if (!done()) throw new Error(`not at rest after a day: ${whatIsLeft(world)}`);
  };
  run(() => world.store.get(keys.protocol) !== null && whatIsLeft(world) === '');
  const costs = watchCosts(world);
  costs.known(world.hosts.flatMap(({ role, daemon }) => (role === 'voter' && daemon ? [daemon.proc] : [])));
  const build = world.newBuild('good', world.random);
  const leader = world.hosts.find(({ daemon }) => daemon?.leadership?.isLeader())?.daemon;
  if (leader?.control == null) throw new Error('there is no leader');
  const { control, proc, host } = leader;
  install(host, build.hash);
  const before = costs.calls();
  const beganMs = sched.now();
  let refused = '';
  sched.after(proc, 1, () => {
    control.start({ buildHash: build.hash, by: 'bench', options: world.asked }).catch((thrown: unknown) => {
      refused = String(thrown);
    });
  });
  let ended: UpdateRecord | null = null;
  const poll = (): void => {
    const kv = world.store.below(keys.updates)[0];
    if (kv !== undefined) ended = readBack(kv.value) as UpdateRecord;
    else sched.after(nobody, 100, poll);
  };
  poll();
  run(() => ended !== null || refused !== '');
  const { outcome } = (ended ?? {}) as Partial<UpdateRecord>;
  if (outcome !== 'committed') throw new Error(`${outcome ?? refused}`);
  const { seen } = costs;
  const nodes = workers + 3;
  const one = (id: string): number => (seen.restarts.get(id) ?? 0) + world.options.heartbeats * world.heartbeatMs;
  const sum = (role: string): number =>
    world.hosts.filter((each) => each.role === role).reduce((all, { id }) => all + one(id), 0);
  return {
    bytesPerNode: seen.bytes / nodes,
    callsPerNode: (costs.calls() - before) / nodes,
    tookMs: sched.now() - seen.drainedMs,
    floorMs: sum('voter') + sum('worker') / atOnce,
    stagingMs: seen.drainedMs - beganMs,
  };
}

const [workers = 10, atOnce = 5] = process.argv.slice(2).map(Number);
process.stdout.write(`${JSON.stringify(measure(workers, atOnce))}\n`);
