/** The entry point of the simulation of services. */
import '../world/abort.ts';
import { startMoves } from '../moves/story.ts';
import { runSeeds } from '../seeds.ts';
import type { RunResult } from '../world/world.ts';
import { findPending } from './convergence.ts';
import { planDamage } from './damage.ts';
import { planFaults } from './faults.ts';
import { featureNames, featuresOf } from './features.ts';
import { startStory } from './story.ts';
import { deployInARow } from './story-shared.ts';
import { SimWorld } from './world.ts';

/** The leader's last attempt for a straggler comes after eleven minutes. */
const longestMs = 900_000;

function runSeed(seed: number, keepLines: boolean): RunResult {
  const world = new SimWorld(seed, keepLines);
  const { sched, trace, outcomes } = world;
  const onRejection = (thrown: unknown): void => {
    if (!sched.actor().dead) world.violate('internal', `unhandled rejection: ${thrown}`);
  };
  process.on('unhandledRejection', onRejection);
  const moves = world.features.moves ? startMoves(world) : null;
  if (moves === null) {
    startStory(world, world.features.sharedTrials ? deployInARow : undefined);
    planFaults(world);
    planDamage(world);
  }
  if (world.features.domains) world.traffic.start();
  let unsettled = 'nothing has run';
  const tick = (): void => {
    world.tick();
    unsettled = moves?.findPending() || findPending(world);
    world.after(1_000, tick);
  };
  world.after(1_000, tick);
  const events = sched.run(longestMs, () => unsettled === '' || world.violation !== null);
  if (unsettled !== '') world.violate('convergence', unsettled);
  process.off('unhandledRejection', onRejection);
  const kinds = (['oneServer', 'defaultTimes', 'fewRequests'] as const).filter((name) => world.features[name]);
  if (kinds.length > 0) world.count(`seeds with ${kinds.join(', ')}`);
  return {
    seed,
    hash: trace.hash(),
    violation: world.violation,
    events,
    virtualMs: sched.now(),
    outcomes,
    lines: trace.lines(),
  };
}

const args = process.argv.slice(2);
const featureAfter = (option: string) => featureNames.find((name) => args[args.indexOf(name) - 1] === option);
const [wanted, unwanted] = [featureAfter('--with'), featureAfter('--without')];
process.exitCode = runSeeds(args, runSeed, (seed) => {
  const features = featuresOf(seed);
  return (wanted === undefined || Boolean(features[wanted])) && (unwanted === undefined || !features[unwanted]);
});
