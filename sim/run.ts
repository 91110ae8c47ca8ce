/** The bundle's entry point. */
import { createRequire } from 'node:module';
import './world/abort.ts';
import './world/shared.ts';
import { runSeeds } from './seeds.ts';
import { side } from './world/side.ts';
import type { Side } from './world/types.ts';
import { runSeed } from './world/world.ts';

/** The versions that are in this world: this one alone, or those whose bundles are named. */
function loadSides(): Side[] {
  if (globalThis.simSides.length === 0) return [side];
  return globalThis.simSides.map((file) => (createRequire(file)(file) as { side: Side }).side);
}

const sides = loadSides();
process.exitCode = runSeeds(process.argv.slice(2), (seed, keepLines) => runSeed(seed, keepLines, sides));
