import { expect, it } from 'vitest';
import { keys } from '../../base/store-keys.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { approveMember, isApproved } from './registration.ts';

const from = (csr: string) => ({
  nodeId: 'n4',
  address: '10.0.0.4:7420',
  protocol: { min: 1, max: 2 },
  requests: { node: csr, operator: csr, etcd: csr, peer: csr },
});
const as = { role: 'voter', leaseId: 'ab' } as const;

it('a host is admitted only after an operator approves its key', async () => {
  const { store, held } = memoryStore();
  expect(await isApproved(store, from('key 1'), as)).toBe(false);
  expect(await isApproved(store, from('key 1'), as)).toBe(false);
  expect(JSON.parse(held[keys.member('n4')] ?? '')).toMatchObject({ approved: false, role: 'voter' });
  await expect(isApproved(store, from('key 2'), as)).rejects.toMatchObject({ code: 'refused' });
  await approveMember(store, 'n4');
  expect(await isApproved(store, from('key 1'), as)).toBe(true);
  // The approval does not cover another host with the same token.
  await expect(isApproved(store, from('key 2'), as)).rejects.toMatchObject({ code: 'refused' });
});

it('a joining host cannot reuse the approval of an offline node with the same name', async () => {
  const { store } = memoryStore({ [keys.member('n4')]: JSON.stringify({ nodeId: 'n4', approved: true }) });
  await expect(isApproved(store, from('key 1'), as)).rejects.toMatchObject({ code: 'refused' });
});
