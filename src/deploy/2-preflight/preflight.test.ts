import { expect, it } from 'vitest';
import { decideServing, type Serving, type ServingFacts } from './preflight.ts';

const threeHosts: ServingFacts = {
  ends: false,
  overlap: false,
  webAtOnce: 1,
  isBalanced: false,
  healthy: 3,
  healthyRestarted: 3,
  staying: 3,
  holdsConnections: false,
};
const oneHost = { healthy: 1, healthyRestarted: 1, staying: 1 };

it.each<[string, Partial<ServingFacts>, Serving['kind'], number]>([
  ['three hosts, one at a time', {}, 'no-warning', 2],
  ['three hosts at once', { webAtOnce: 3 }, 'all-at-once', 0],
  ['three hosts at once behind a load balancer', { webAtOnce: 3, isBalanced: true }, 'no-warning', 1],
  ['three hosts that overlap', { webAtOnce: 3, overlap: true }, 'no-warning', 3],
  ['three hosts of which one restarts', { webAtOnce: 3, healthyRestarted: 1 }, 'no-warning', 2],
  ['three hosts of which one is healthy', { healthy: 1, healthyRestarted: 1 }, 'no-warning', 0],
  ['three hosts of which two retire', { healthyRestarted: 1, staying: 1 }, 'no-warning', 1],
  ['a single host', oneHost, 'single-host', 0],
  ['a single host behind a load balancer', { ...oneHost, isBalanced: true }, 'single-host', 0],
  ['a single host that holds connections', { ...oneHost, holdsConnections: true }, 'no-warning', 0],
  ['a single host that is down', { healthy: 0, healthyRestarted: 0, staying: 1 }, 'no-warning', 0],
  ['a service that stops', { ends: true }, 'no-warning', 0],
])('what keeps serving in the plan for %s', (_, facts, kind, keepServing) => {
  expect(decideServing({ ...threeHosts, ...facts })).toEqual({ kind, keepServing });
});
