import { expect, it } from 'vitest';
import { servicesOnlyForWorkers } from './promote.ts';

it('a promotion names the services that select the node only as a worker', () => {
  const services = Object.entries({
    everywhere: {},
    workers: { roles: ['worker' as const] },
    named: { roles: ['worker' as const], names: ['w1'] },
    labelled: { roles: ['worker' as const], labels: [{ zone: 'b' }] },
    elsewhere: { names: ['w2'] },
  }).map(([name, hosts]) => ({ name, hosts: { names: [], roles: [], ...hosts } }));
  expect(servicesOnlyForWorkers(services, { nodeId: 'w1', labels: { zone: 'b' } })).toEqual(['workers']);
});
