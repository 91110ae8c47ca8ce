import { expect, it } from 'vitest';
import { servicesLostAs } from './role-change.ts';

it('a change of role names the services that select the node only by its present role', () => {
  const services = Object.entries({
    everywhere: {},
    workers: { roles: ['worker' as const] },
    voters: { roles: ['voter' as const] },
    named: { roles: ['worker' as const], names: ['w1'] },
    labelled: { roles: ['worker' as const], labels: [{ zone: 'b' }] },
    elsewhere: { names: ['w2'] },
  }).map(([name, hosts]) => ({ name, hosts: { names: [], roles: [], ...hosts } }));
  const node = { nodeId: 'w1', labels: { zone: 'b' } };
  expect(servicesLostAs('voter', services, node)).toEqual(['workers']);
  expect(servicesLostAs('worker', services, node)).toEqual(['voters']);
});
