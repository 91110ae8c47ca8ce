/** Bundles the simulation of reboots. */
import type { Replacement } from '../replacement.ts';
import { bundleServices } from '../services/bundle.ts';

export const bundleReboots = (outfile: string, replacements: Replacement[] = []): Promise<void> =>
  bundleServices(outfile, replacements, { entry: 'sim/reboots/run.ts' });
