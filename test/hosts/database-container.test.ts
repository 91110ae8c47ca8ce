/** The URL of a database on hosts with and without CAP_NET_ADMIN, which many containers lack. */
import { expect, inject, it, onTestFinished } from 'vitest';
import { initCluster, property } from './support/cluster.ts';
import { startFleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { deployGood } from './support/services.ts';

it.each([
  ['12', 'no'],
  ['12', 'yes'],
  ['13', 'no'],
])('the first migration connects on Debian %s (own network: %s)', async (debian, isPrivate) => {
  const options = { also: ['postgresql'], debians: [debian], privateNetworks: isPrivate === 'yes' };
  const fleet = await startFleet(1, { packages: inject('packages'), ...options });
  onTestFinished(() => fleet.stop());
  const [host] = fleet.hosts as [Host];
  await host.ok(['dpkg', '--install', '/packages/this.deb']);
  await initCluster(host);
  const releaseCommand = ['sh', '-c', 'psql "$DATABASE_URL" -Atc "SELECT inet_client_addr()" | grep ^127'];
  await deployGood(host, { manifest: { database: 'postgres', releaseCommand } });
  expect(await property(host, 'claudecluster-postgres@shop.service', 'PrivateNetwork')).toBe(isPrivate);
});
