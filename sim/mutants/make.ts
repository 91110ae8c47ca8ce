/** Builds one bundle for each mutant, and bundles of the unchanged code. */
import { join } from 'node:path';
import pMap from 'p-map';
import { bundle } from '../bundle.ts';
import { bundleMixed } from '../mixed/bundle.ts';
import { bundleServices } from '../services/bundle.ts';
import { compatibility } from './compatibility.ts';
import { type Mutant, mutants as updateMutants } from './list.ts';
import { membershipMutants } from './members.ts';
import { serviceMutants } from './services.ts';

export const allMutants: Mutant[] = [...updateMutants, ...membershipMutants, ...compatibility, ...serviceMutants];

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
  const sound = join(dir, 'sound.cjs');
  const soundMixed = join(dir, 'sound-mixed.cjs');
  const soundServices = join(dir, 'sound-services.cjs');
  const mixed = mutants.filter((mutant) => mutant.mixed === true);
  const alone = mutants.filter((mutant) => mutant.mixed !== true);
  if (alone.some(({ services }) => !services)) await bundle(sound);
  if (alone.some(({ services }) => services)) await bundleServices(soundServices);
  if (mixed.length > 0) await bundleMixed(soundMixed);
  const make = async (mutant: Mutant, at: number): Promise<Made> => {
    const file = join(dir, `mutant-${at}.cjs`);
    const made = {
      mutant,
      file,
      sound: mutant.mixed === true ? soundMixed : mutant.services ? soundServices : sound,
      error: '',
    };
    try {
      if (mutant.mixed === true) await bundleMixed(file, mutant.changes, { beside: soundMixed });
      else await (mutant.services ? bundleServices : bundle)(file, mutant.changes);
    } catch (thrown) {
      made.error = `cannot be made: ${thrown instanceof Error ? thrown.message : thrown}`;
    }
    return made;
  };
  return pMap([...mixed, ...alone], make, { concurrency: jobs });
}
