/** The entry point of the simulation of reboots. A seed runs in the world of updates or in that of services. */
import '../world/abort.ts';
import { runSeeds } from '../seeds.ts';
import { createRandom } from '../world/random.ts';
import { nobody } from '../world/scheduler.ts';
import type { RunResult } from '../world/world.ts';
import { SimMachines } from './machines.ts';
import { openNodes } from './nodes.ts';
import { openServices } from './services.ts';
import { Story } from './story.ts';

/** The leader's last attempt for a straggler comes after eleven minutes. */
const longestMs = 1_200_000;

function runSeed(seed: number, keepLines: boolean): RunResult {
  const random = createRandom(seed, 'reboots');
  const open = random.chance(0.5) ? openNodes : openServices;
  const machines = new SimMachines(random.fork('machines'), (own) => open(seed, keepLines, own));
  const { cluster } = machines;
  const { world, outcomes } = cluster;
  const { sched, trace } = world;
  const onRejection = (thrown: unknown): void => {
    if (!sched.actor().dead) world.violate('internal', `unhandled rejection: ${thrown}`);
  };
  const tick = (): void => {
    cluster.tick();
    sched.after(nobody, 1_000, tick);
  };
  const story = new Story(machines, random);
  process.on('unhandledRejection', onRejection);
  sched.after(nobody, 1_000, tick);
  void story.run();
  const events = sched.run(longestMs, () => story.pending === '' || cluster.violation() !== null);
  if (story.pending !== '') world.violate('convergence', story.pending);
  process.off('unhandledRejection', onRejection);
  const violation = cluster.violation();
  return { seed, hash: trace.hash(), violation, events, virtualMs: sched.now(), outcomes, lines: trace.lines() };
}

process.exitCode = runSeeds(process.argv.slice(2), runSeed);
