import { expect, it } from 'vitest';
import { refusePurge } from './refuse-purge.ts';

const node = (nodeId: string, role = 'voter'): object => ({ nodeId, role, status: 'active' });
const cluster = (...nodes: object[]): string => JSON.stringify({ nodes });
const h1 = 'nodeId: h1\nrole: voter\n';

it('purging an active voter is refused, with instructions to leave first', () => {
  const refusal = refusePurge(h1, cluster(node('h1'), node('h2'), node('w1', 'worker')));
  expect(refusal).toContain('h1 is an active voter');
  expect(refusal).toContain('h2 would still count its vote');
  expect(refusal).toContain('claudecluster leave');
});

it('the last voter may be purged, and so may a worker and a node that was removed from its cluster', () => {
  expect(refusePurge(h1, cluster(node('h1'), node('w1', 'worker')))).toBeNull();
  expect(refusePurge('nodeId: w1\nrole: worker\n', cluster(node('h1'), node('h2'), node('w1', 'worker')))).toBeNull();
  expect(refusePurge(h1, cluster(node('h2'), node('h3')))).toBeNull();
});

it('purging a voter is refused while its cluster is not responding', () => {
  expect(refusePurge('nodeId: h1\n', '')).toContain('its cluster is not responding');
});
