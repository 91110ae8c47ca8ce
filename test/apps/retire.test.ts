/** The only server of a Django site with PostgreSQL is replaced, while the site is being written to. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { offerPackages } from '../hosts/support/debian-archive.ts';
import { fetchFrom, localSite } from '../hosts/support/domains.ts';
import type { Host } from '../hosts/support/host.ts';
import { startWithLaptop } from '../hosts/support/laptop.ts';
import { djangoWheels, startMirror } from '../hosts/support/mirror.ts';
import { underWrites } from '../hosts/support/writer.ts';
import { patience } from '../support/patience.ts';
import { startBucket } from '../support/s3.ts';
import { djangoShop } from './support/django.ts';

it('Django keeps every acknowledged write, and no request fails', { timeout: 1_200_000 * patience }, async () => {
  const { fleet, laptop } = await startWithLaptop(2, { debians: ['13', '13'], privateNetworks: true });
  onTestFinished(fleet.stop);
  const bucket = await startBucket(fleet);
  onTestFinished(bucket.stop);
  const mirror = await startMirror({ fleet, node: [], wheels: djangoWheels, debian: '13' });
  onTestFinished(mirror.stop);
  const [old, fresh] = fleet.hosts as [Host, Host];
  for (const host of fleet.hosts) {
    await offerPackages(host, ['postgresql', 'python3-venv'], '13');
    await mirror.configure(host);
  }
  cpSync((await djangoShop(old)).dir, join(laptop.home, 'shop'), { recursive: true });
  await laptop.own();
  const type = async (line: string, env = {}): Promise<string> => {
    const { code, stdout } = await laptop.run(['sh', '-ec', `exec 2>&1; ${line}`], { env, timeoutMs: 600_000 });
    console.log(`$ ${line}\n${stdout.slice(-4_000)}`);
    expect(code, stdout).toBe(0);
    return stdout;
  };
  await type(`cd shop; claudecluster setup root@host1 --name prod --yes; claudecluster secrets set shop --from .env --yes; rm .env
    claudecluster deploy --yes --version 1.0.0`);
  const repository = `--repository ${bucket.url}/shop --restore-file shop.restore`;
  await type(`claudecluster snapshots setup shop ${repository} --yes`, bucket.env);
  const site = await localSite(old, 'shop.test');
  const writeTo = (host: Host, work: () => Promise<unknown>) =>
    underWrites(fleet, { addresses: [host.address], site, path: '/add/', form: 'title=ID' }, work);

  const before = await writeTo(old, async () => {
    await type('claudecluster setup root@host2 --name prod --yes');
    expect(await type('claudecluster nodes retire host1 --yes')).toContain('shop.test');
  });
  await laptop.machine.ok(['tee', '-a', '/etc/hosts'], { input: `${fresh.address} shop.test\n` });
  await old.ok(['rm', '/etc/claudecluster/operator/root.key']);
  const after = await writeTo(fresh, async () => {
    await type('claudecluster nodes retire host1 --yes');
    await old.cutPower();
    await type('claudecluster snapshots save shop --yes');
    await type('cd shop; echo 2 > CHANGES; claudecluster deploy --yes --version 2.0.0; claudecluster rollback --yes');
  });

  console.log(`${before.acknowledged.length} writes; the longest waited ${before.longestMs} ms`);
  expect([...before.failures, ...after.failures]).toEqual([]);
  const { notes } = JSON.parse(await fetchFrom(fresh, site, '/notes/')) as { notes: { title: string }[] };
  expect(notes.map(({ title }) => title).sort()).toEqual([...before.acknowledged, ...after.acknowledged].sort());
  expect(await type('claudecluster snapshots test shop --json')).toMatch(/"started": ?true/);
  expect(await type('claudecluster status')).not.toContain('host1');
});
