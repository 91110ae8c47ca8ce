import { expect, inject, it, onTestFinished } from 'vitest';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { initCluster, waitUntilHealthy } from './support/cluster.ts';
import { startFleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { deployGood } from './support/services.ts';

const unit = 'claudecluster-postgres@shop';
const hungry = "SELECT array_agg(repeat('x', 1000000) || n) FROM generate_series(1, 3000) n";

it('a database shows its memory, its freeze and its killed child', { timeout: 900_000 * patience }, async () => {
  const fleet = await startFleet(1, { packages: inject('packages'), also: ['postgresql'] });
  onTestFinished(() => fleet.stop());
  const [host] = fleet.hosts as [Host];
  await host.ok(['dpkg', '--install', '/packages/this.deb']);
  await initCluster(host);
  await waitUntilHealthy(host, 1);
  await deployGood(host, { manifest: { database: 'postgres' } });
  const shown = (): Promise<string> => host.ok(['claudecluster', 'services', '--json']);
  const waitUntil = (text: string, isShown = true): Promise<unknown> =>
    waitFor(text, async () => (await shown()).includes(text) === isShown, { timeoutMs: 180_000, everyMs: 5_000 });

  await waitUntil('databaseMemoryBytes');
  await host.ok(['systemctl', 'kill', '--signal=STOP', unit]);
  await waitUntil('it does not answer');
  await host.ok(['systemctl', 'kill', '--signal=CONT', unit]);
  await waitUntil('databaseDown', false);

  host.limitMemory(1_000);
  const { stderr } = await host.run(['claudecluster', 'run', 'shop', '--', 'psql', '-c', hungry]);
  host.limitMemory(null);
  expect(stderr).toContain('server closed the connection');
  await waitUntil('"process":"the database"');
});
