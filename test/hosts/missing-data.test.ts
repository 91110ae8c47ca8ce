/** An installed host boots without its volumes. Each test continues from the one before. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { patience } from '../support/patience.ts';
import { useHosts } from './support/cluster.ts';
import { networkPackages } from './support/network-images.ts';

const { at } = useHosts(1, { also: networkPackages, privateNetworks: true });
const timeout = 400_000 * patience;
const states = '/var/lib/private/claudecluster-services';
const uploads = `${states}/shop/.claudecluster-data/uploads`;

const sh = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script], { timeoutMs: timeout });
async function attempt(script: string): Promise<string> {
  const { stdout } = await at(0).run(['sh', '-c', `${script} 2>&1`], { timeoutMs: timeout });
  return stdout.replace(/\s+/g, ' ');
}
const eventually = (script: string) =>
  expect.poll(() => attempt(script), { timeout: 90_000 * patience, interval: 2_000 });
const isHealthy = (name = 'shop'): Promise<void> =>
  eventually('claudecluster services').toMatch(new RegExp(`(^| )${name} \\S+ healthy`));
const contents = (): Promise<string> =>
  attempt(`claudecluster run shop -- sh -c 'ls uploads/; psql -Atc "TABLE orders"'`);

function writeWorker(name: string, script: string): void {
  const dir = join(at(0).root, 'root', name);
  const run = ['sh', '-ec', `${script}; exec sleep infinity`];
  mkdirSync(dir);
  writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify({ name, run, soak: '1s' }));
}

it('without its volume, nothing of a service runs or is saved, and a late mount starts it', { timeout }, async () => {
  const dir = join(at(0).root, 'root/shop');
  const fields = { data: ['uploads'], database: 'postgres', processes: { worker: 'sleep 3000' } };
  const manifest = { name: 'shop', run: 'node server.js', domain: 'shop.localhost', soak: '1s', ...fields };
  mkdirSync(dir);
  writeFileSync(join(dir, 'claudecluster.yaml'), JSON.stringify(manifest));
  writeFileSync(join(dir, 'server.js'), "require('http').createServer((_, to) => to.end()).listen(process.env.PORT)");
  writeWorker('notes', 'touch $STATE_DIRECTORY/notes.sqlite');
  writeWorker('plain', 'mkdir -p ~/.cache; touch ~/.cache/fonts');
  await sh(`mkdir -p /srv/volume ${states}
    echo '/srv/volume ${states} none bind,noauto 0 0' >> /etc/fstab
    mount ${states}
    for name in shop notes plain; do claudecluster deploy /root/$name --yes; done
    claudecluster run shop -- sh -c 'touch uploads/a.png; psql -c "CREATE TABLE orders AS SELECT 7"'
    claudecluster snapshots setup shop --repository /var/backups/shop --restore-file /root/shop.restore --yes`);

  await at(0).reboot();
  await eventually('claudecluster status --check').toContain(`the volume of ${states} is not mounted`);
  for (const command of ['run shop -- true', 'snapshots save shop', 'start shop --yes'])
    expect(await attempt(`claudecluster ${command}`)).toContain('the data of shop is missing');
  await isHealthy('plain');
  await eventually('claudecluster status --check').toContain('notes: its data is missing');
  expect(await sh(`find ${states} -name '.claudecluster-*' -o -name '*.sqlite'`)).toBe('');
  await sh(`mount ${states}`);
  for (const name of ['shop', 'notes']) await isHealthy(name);
  expect(await contents()).toBe('a.png 7 ');
});

it('a stopped service whose directory is gone starts once the operator accepts that', { timeout }, async () => {
  await sh(`claudecluster stop shop --yes; rm -r ${uploads}`);
  expect(await attempt('claudecluster start shop --yes')).toContain(`missing: ${uploads}`);
  await sh('claudecluster start shop --accept-empty-data --yes');
  expect(await contents()).toBe('7 ');
});

it('the node and its services start when /var/lib/claudecluster is mounted late', { timeout }, async () => {
  await sh(`systemctl stop claudecluster
    mv /var/lib/claudecluster /srv/node
    mkdir /var/lib/claudecluster
    sed -i s/,noauto// /etc/fstab
    echo 'none /var/lib/claudecluster absent nofail 0 0' >> /etc/fstab`);
  await at(0).reboot();
  await sh('mount --bind /srv/node /var/lib/claudecluster');
  await isHealthy();
  expect(await contents()).toBe('7 ');
});
