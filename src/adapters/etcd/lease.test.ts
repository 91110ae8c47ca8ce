import { EventEmitter } from 'node:events';
import { expect, it } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import type { Endpoint } from './connect.ts';
import { createEtcdFailover } from './failover.ts';
import { grantLease } from './lease.ts';

async function setup() {
  const clock = steppedClock();
  const member = { ttl: '3' as string | null, streams: [] as (EventEmitter & { isOpen: boolean })[] };
  const leaseKeepAlive = async () => {
    const stream = Object.assign(new EventEmitter(), {
      isOpen: true,
      write: () => member.ttl !== null && stream.emit('data', { TTL: member.ttl }),
      cancel: () => Object.assign(stream, { isOpen: false }),
    });
    member.streams.push(stream);
    return stream;
  };
  const leaseClient = { leaseGrant: async () => ({ ID: '1', TTL: '3' }), leaseKeepAlive };
  const endpoint = { address: 'n1:1', client: { leaseClient } } as unknown as Endpoint;
  const lease = await grantLease(createEtcdFailover([endpoint], clock, 1_000), clock, 3, true);
  return { clock, member, lease };
}

it('a lease is renewed over one stream, and over a new one after that has broken', async () => {
  const { clock, member, lease } = await setup();
  await clock.pass(10_000);
  member.streams[0]?.emit('error', new Error('reset'));
  await clock.pass(10_000);
  expect([lease.alive(), member.streams.map(({ isOpen }) => isOpen)]).toEqual([true, [false, true]]);
});

it('a late answer to an earlier keepalive does not extend a lease (P6)', async () => {
  const { clock, member, lease } = await setup();
  member.ttl = null;
  await clock.pass(2_400);
  member.streams[0]?.emit('data', { TTL: '3' });
  await clock.pass(400);
  expect([lease.alive(), lease.lost.aborted]).toEqual([false, true]);
  expect(member.streams.some(({ isOpen }) => isOpen)).toBe(false);
});

it('a lease that the store has ended is lost at its next renewal', async () => {
  const { clock, member, lease } = await setup();
  member.ttl = '0';
  await clock.pass(1_100);
  expect(lease.lost.aborted).toBe(true);
});
