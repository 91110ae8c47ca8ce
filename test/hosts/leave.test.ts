/** `leave` on a node that does not know yet that it was removed. */
import { expect, it } from 'vitest';
import { joinCluster, useHosts, waitUntilHealthy } from './support/cluster.ts';

const { at, logs } = useHosts(2, { voters: 1 });

it.each(['worker', 'voter'])('a removed %s can still leave and join again', async (role) => {
  const token = (await at(0).ok(['claudecluster', 'token', 'create', '--role', role, '--uses', '2'])).trim();
  const joined = await joinCluster(at(1), at(0), token);
  expect(joined.code, joined.stderr).toBe(0);
  await at(0).ok(['claudecluster', 'nodes', 'remove', 'host2', '--dead']);
  const left = await at(1).run(['claudecluster', 'leave']);
  expect([left.code, left.stderr], await logs()).toEqual([
    0,
    expect.stringContaining('host2 was already removed from the cluster'),
  ]);
  // The data left on the host contains no CA keys.
  expect((await at(1).run(['sh', '-c', 'ls /var/lib/claudecluster/node.left-*/data/issuing.json'])).code).not.toBe(0);
  const again = await joinCluster(at(1), at(0), token);
  expect(again.code, again.stderr + (await logs())).toBe(0);
  await waitUntilHealthy(at(0), 2);
  await at(1).ok(['claudecluster', 'leave']);
});
