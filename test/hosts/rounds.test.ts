/** Rounds under systemd, with an S3 server. Each test continues from the one before. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFailed } from 'vitest';
import type { RoundsState } from '../../src/ports/rounds.ts';
import { patience } from '../support/patience.ts';
import { type Bucket, startBucket } from '../support/s3.ts';
import { useHosts, waitUntilHealthy } from './support/cluster.ts';
import { deployGood } from './support/services.ts';

const { at, fleet } = useHosts(1, { also: ['postgresql', 'restic'] });
const manifest = { database: 'postgres', data: ['uploads'] };
const first = `new (await import('node:sqlite')).DatabaseSync('uploads/app.db').exec('create table if not exists notes (id)');`;
const base = '/var/lib/claudecluster/services/shop';
const states = '/var/lib/private/claudecluster-services';

let bucket: Bucket;

const sh = async (script: string): Promise<string> =>
  (await at(0).ok(['sh', '-ec', script], { timeoutMs: 400_000 })).trim();
const eventually = <T>(read: () => T) => expect.poll(read, { timeout: 120_000 * patience, interval: 1_000 });
const snapshots = (words: string): Promise<string> => sh(`claudecluster snapshots ${words} --yes`);
const report = async (): Promise<RoundsState> => JSON.parse(await sh(`cat ${base}/data/rounds.json`));
const now = (): string => new Date().toISOString();
/** It needs no daemon. */
const sql = (text: string, user = 'app'): Promise<string> =>
  sh(`psql -h ${states}/shop/.claudecluster-postgres -U ${user} -qAtc "${text}" app`);
const order = (item: string): Promise<string> => sql(`INSERT INTO orders VALUES ('${item}')`);
const orders = (): Promise<string> => sql("SELECT string_agg(item, ' ') FROM orders");
const slots = (): Promise<string> => sql('SELECT count(*) FROM pg_replication_slots');

/** Waits until the host reports that the repository has everything up to now. */
async function saved(): Promise<void> {
  onTestFailed(
    async () =>
      void process.stdout.write(
        await sh("journalctl --merge -n 80 -u 'claudecluster-rounds@*' -u 'claudecluster-step-*'"),
      ),
  );
  const since = now();
  await eventually(async () => {
    const { spans, parts, problem } = await report();
    const times = [spans.at(-1)?.to, ...Object.values(parts).map(({ savedUntil }) => savedUntil)];
    return { problem, behind: times.filter((time = '') => time < since) };
  }).toEqual({ behind: [] });
}

beforeAll(async () => {
  bucket = await startBucket(fleet());
  await deployGood(at(0), { manifest, first });
  await sql('CREATE TABLE orders (item text)');
  const flags = ['--repository', `${bucket.url}/shop`, '--restore-file', '/root/shop.restore', '--keys-from', '-'];
  const input = Object.entries(bucket.env).map(([name, value]) => `${name}=${value}\n`);
  await at(0).ok(['claudecluster', 'snapshots', 'setup', 'shop', '--yes', '--every', '5s', ...flags], {
    input: input.join(''),
  });
}, 600_000);
afterAll(() => bucket?.stop());

it('rounds save all data without the daemon, and leave the keys on no disk and in no log', async () => {
  await saved();
  await sh('systemctl stop claudecluster');
  await order('tea');
  await saved();
  expect(Object.keys((await report()).parts)).toEqual(['log', 'files', 'sqlite']);
  const leaks = await sh(`. /root/shop.restore; printf '%s\\n' "$RESTIC_PASSWORD" "$AWS_SECRET_ACCESS_KEY" > /root/keys
    set +e; journalctl --merge | grep -Ff /root/keys
    grep -rlsFf /root/keys -D skip /run/claudecluster* /run/systemd/system /var/lib/claudecluster/services /var/lib/private; true`);
  expect(leaks).toBe('');
  expect(await sh(`stat -c '%U %a' ${base}/data/rounds-plan.json`)).toBe('root 600');
  await sh('systemctl start claudecluster');
});

it('rounds continue after a power cut and an outage of the repository, without a gap', async () => {
  await order('milk');
  await at(0).cutPower();
  await at(0).boot();
  await waitUntilHealthy(at(0), 1);
  await saved();
  await sh('ip route add unreachable 10.77.0.200');
  await order('jam');
  await eventually(async () => (await report()).problem?.why).toContain('unreachable');
  await order('rice');
  await sh('ip route del unreachable 10.77.0.200');
  await saved();
  expect((await report()).spans).toHaveLength(1);
});

it('an idle service adds nothing to the repository, and stays covered', async () => {
  await sql('ALTER SYSTEM SET autovacuum = off', 'postgres');
  await sql('SELECT pg_reload_conf()', 'postgres');
  await saved();
  await saved();
  const objects = () => readdirSync(join(bucket.dir, 'shop'), { recursive: true });
  const before = objects();
  await saved();
  await saved();
  expect(objects()).toEqual(before);
});

it('a restore returns to a moment, and rounds begin a new chain after it', async () => {
  const moment = now();
  await saved();
  await sql('DELETE FROM orders');
  await saved();
  await snapshots(`restore shop --at ${moment}`);
  expect(await orders()).toBe('tea milk jam rice');
  await order('figs');
  await saved();
  const last = (await report()).spans.at(-1)?.to;
  expect(await sh(`claudecluster run shop --at ${last} -- psql -Atc 'SELECT count(*) FROM orders'`)).toBe('5');
});

it('the slot, the spool and the unit go when rounds go off, and with the service', async () => {
  const leftovers = `systemctl list-units --plain --no-legend 'claudecluster-rounds@*' 'claudecluster-step-rounds-*'
    find /run/systemd/system /run/claudecluster-secrets ${states}/.snapshots -maxdepth 3 -name '*rounds*'`;
  expect(await slots()).toBe('1');
  await snapshots('setup shop --every off');
  await eventually(slots).toBe('0');
  await eventually(() => sh(leftovers)).toBe('');

  await snapshots('setup shop --every 5s');
  await saved();
  await sh('claudecluster services remove shop --yes');
  await eventually(() => sh(leftovers)).toBe('');
});
