/** The optional features that a seed uses. Most seeds use none, because each makes a story longer. */
import type { ServiceSpec } from '../../src/ports/services.ts';
import type { Random } from '../world/random.ts';

export interface Features {
  /** The manifests' times behind a load balancer, or null without one. */
  balancer: Pick<ServiceSpec, 'drainMs' | 'settleMs'> | null;
  jobs: boolean;
  secrets: boolean;
  labels: boolean;
}

export function pickFeatures(random: Random): Features {
  const main = random.chance(0.3) ? random.pick(['balancer', 'balancer', 'jobs', 'jobs', 'secrets', 'labels']) : null;
  const uses = (name: keyof Features): boolean => main === name || (main !== null && random.chance(0.15));
  const times = random.chance(0.06) ? {} : { drainMs: 800, settleMs: random.pick([0, 1_200]) };
  return {
    balancer: uses('balancer') ? times : null,
    jobs: uses('jobs'),
    secrets: uses('secrets'),
    labels: uses('labels'),
  };
}
