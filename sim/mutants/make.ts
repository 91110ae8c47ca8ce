/** Builds one bundle for each mutant, and bundles of the unchanged code. */
import { join } from 'node:path';
import pMap from 'p-map';
import { bundle } from '../bundle.ts';
import { bundleMixed } from '../mixed/bundle.ts';
import { bundleReboots } from '../reboots/bundle.ts';
import { bundleServices } from '../services/bundle.ts';
import { compatibility } from './compatibility.ts';
import { type Mutant, mutants as updateMutants } from './list.ts';
import { membershipMutants } from './members.ts';
import { moveMutants } from './moves.ts';
import { rebootMutants } from './reboots.ts';
import { serviceMutants } from './services.ts';
import { sharedTrialMutants } from './shared-trials.ts';

export const allMutants: Mutant[] = [
  ...updateMutants,
  ...membershipMutants,
  ...compatibility,
  ...serviceMutants,
  ...sharedTrialMutants,
  ...moveMutants,
  ...rebootMutants,
];

const bundlers = { updates: bundle, services: bundleServices, reboots: bundleReboots, mixed: bundleMixed };
const worldOf = (mutant: Mutant): keyof typeof bundlers =>
  (['mixed', 'services', 'reboots'] as const).find((name) => mutant[name]) ?? 'updates';

export interface Made {
  mutant: Mutant;
  file: string;
  /** The bundle of the code as it is, in the same kind of world. */
  sound: string;
  /** Why it could not be made; '' otherwise. */
  error: string;
}

/**
 * Builds all bundles before any runs, so that source edits during the run do not affect it. Mixed mutants come first
 * because they take longest.
 */
export async function makeAll(dir: string, mutants: Mutant[], jobs: number): Promise<Made[]> {
  const soundOf = (world: string): string => join(dir, `sound-${world}.cjs`);
  const mixed = mutants.filter((mutant) => mutant.mixed === true);
  const alone = mutants.filter((mutant) => mutant.mixed !== true);
  for (const world of new Set(mutants.map(worldOf))) await bundlers[world](soundOf(world));
  const make = async (mutant: Mutant, at: number): Promise<Made> => {
    const file = join(dir, `mutant-${at}.cjs`);
    const made = { mutant, file, sound: soundOf(worldOf(mutant)), error: '' };
    try {
      if (mutant.mixed === true) await bundleMixed(file, mutant.changes, { beside: made.sound });
      else await bundlers[worldOf(mutant)](file, mutant.changes);
    } catch (thrown) {
      made.error = `cannot be made: ${thrown instanceof Error ? thrown.message : thrown}`;
    }
    return made;
  };
  return pMap([...mixed, ...alone], make, { concurrency: jobs });
}
