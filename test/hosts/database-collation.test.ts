/** An imported sort order, and a change of its version, on an installed host. */
import { expect, inject, it, onTestFinished } from 'vitest';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { initCluster, waitUntilHealthy } from './support/cluster.ts';
import { startFleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { deployGood } from './support/services.ts';

it('a database that starts with a changed collation repairs itself, and has a condition only while it cannot', {
  timeout: 900_000 * patience,
}, async () => {
  const fleet = await startFleet(1, { packages: inject('packages'), also: ['postgresql'] });
  onTestFinished(() => fleet.stop());
  const [host] = fleet.hosts as [Host];
  await host.ok(['dpkg', '--install', '/packages/this.deb']);
  await initCluster(host);
  await waitUntilHealthy(host, 1);
  await deployGood(host, { manifest: { database: 'postgres' } });
  const sh = (script: string): Promise<string> => host.ok(['sh', '-ec', script]);
  const sql = (text: string): Promise<string> => sh(`claudecluster run shop -- psql -U postgres -Atc "${text}"`);
  const repair = 'claudecluster database reindex shop';
  const namesRepair = async (): Promise<boolean> =>
    (await host.run(['claudecluster', 'status'])).stdout.includes(repair);
  const slowly = { timeoutMs: 120_000, everyMs: 3_000 };

  await sql("CREATE TABLE people (name text UNIQUE); INSERT INTO people VALUES ('Zoe'), ('de la Cruz'), ('Dean')");
  await sh(
    `claudecluster run shop -- pg_dump -U postgres --create | sed "s/LC_COLLATE = 'C'/LC_COLLATE = 'en_US.utf8'/" > /root/shop.sql`,
  );
  await sh('claudecluster stop shop --yes');
  await sh('claudecluster database import shop /root/shop.sql --yes');
  await sh('claudecluster start shop --yes');
  expect.soft(await sql('TABLE people ORDER BY name')).toBe('Dean\nde la Cruz\nZoe\n');
  expect(await namesRepair()).toBe(false);

  const changeVersion = async (): Promise<void> => {
    await sql("UPDATE pg_database SET datcollversion = '1' WHERE datname = 'app'");
    await sh('systemctl restart claudecluster-postgres@shop');
  };
  const indexFile = (): Promise<string> => sql("SELECT pg_relation_filenode('people_name_key')");
  const version = "SELECT datcollversion FROM pg_database WHERE datname = 'app'";
  const outdated = await indexFile();
  await changeVersion();
  await waitFor('the repair', async () => (await sql(version)) !== '1\n', slowly);
  expect.soft(await indexFile()).not.toBe(outdated);
  expect.soft(await namesRepair()).toBe(false);

  await sql(`CREATE TABLE tags (name text); CREATE INDEX by_name ON tags (name); INSERT INTO tags VALUES ('a'), ('a');
    UPDATE pg_index SET indisunique = true WHERE indexrelid = 'by_name'::regclass`);
  await changeVersion();
  await waitFor('the condition', namesRepair, slowly);
  expect.soft((await host.run(['sh', '-c', `${repair} --yes`])).stderr).toMatch(/by_name.*duplicate rows/s);
  await sql('DELETE FROM tags');
  expect.soft(await sh(`${repair} --yes`)).toContain('The indexes of shop match the collations');
  await waitFor('its end', async () => !(await namesRepair()), slowly);
});
