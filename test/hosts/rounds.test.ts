/** Rounds under systemd, with an S3 server. Each test continues from the one before. */
import { copyFileSync, existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import type { RoundLabel, RoundsState } from '../../src/ports/rounds.ts';
import { patience } from '../support/patience.ts';
import { type Bucket, startBucket } from '../support/s3.ts';
import { packageOf } from '../versions/support/build.ts';
import { lastRelease } from '../versions/support/select-releases.ts';
import { useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import { architecture } from './support/packages.ts';
import {
  change,
  dataOf,
  deploy,
  deployGood,
  expectCommitted,
  openGate,
  setSecret,
  waitForStart,
  writeApp,
} from './support/services.ts';

const { at, fleet } = useHosts(2, { also: ['postgresql', 'redis-server', 'restic'], privateNetworks: true });
const dump = ['sh', '-c', 'cd; echo >> dumped; while [ -e hold ]; do sleep 0.1; done'];
const manifest = { database: 'postgres', redis: true, data: ['uploads'], hosts: ['host1'], snapshots: { dump } };
const first = `new (await import('node:sqlite')).DatabaseSync('uploads/app.db').exec('create table if not exists notes (id)');`;
const base = '/var/lib/claudecluster/services/shop';
const states = '/var/lib/private/claudecluster-services';
const database = `${states}/shop/.claudecluster-postgres`;
const slow = { timeout: 500_000 * patience };

let bucket: Bucket;
/** It has the service. The commands of claudecluster run on the first host. */
let host: Host;

const shOn = async (one: Host, script: string): Promise<string> =>
  (await one.ok(['sh', '-ec', script], { timeoutMs: 400_000 })).trim();
const sh = (script: string): Promise<string> => shOn(host, script);
const claudecluster = (words: string): Promise<string> => shOn(at(0), `claudecluster ${words}`);
const snapshots = (words: string): Promise<string> => claudecluster(`snapshots ${words} --yes`);
const restic = (words: string): Promise<string> => shOn(at(0), `. /root/shop.restore; ${words}`);
const eventually = <T>(read: () => T) => expect.poll(read, { timeout: 120_000 * patience, interval: 1_000 });
const report = async (): Promise<RoundsState> => JSON.parse(await sh(`cat ${base}/data/rounds.json`));
const now = (): string => new Date().toISOString();
const isRecent = (time: string): boolean => Date.now() - Date.parse(time) < 10_000;
/** It needs no daemon. */
const sql = (text: string, user = 'app'): Promise<string> => sh(`psql -h ${database} -U ${user} -qAtc "${text}" app`);
const order = (item: string): Promise<string> => sql(`INSERT INTO orders VALUES ('${item}')`);
const listOrders = "SELECT string_agg(item, ' ') FROM orders";
const ordersAt = (time: string): Promise<string> => claudecluster(`run shop --at ${time} -- psql -Atc "${listOrders}"`);
const slots = (): Promise<string> => sql('SELECT count(*) FROM pg_replication_slots');
const leftovers = `systemctl list-units --plain --no-legend 'claudecluster-rounds@*' 'claudecluster-step-rounds-*'
  find /run/systemd/system /run/claudecluster-secrets ${states}/.snapshots -maxdepth 3 -name '*rounds*'`;

async function configure(setting: string): Promise<void> {
  await sql(`ALTER SYSTEM ${setting}`, 'postgres');
  await sql('SELECT pg_reload_conf()', 'postgres');
}

/** Waits until the host reports that the repository has everything but Redis up to now, and returns that time. */
async function saved(): Promise<string> {
  const since = now();
  await eventually(async () => {
    const { spans, parts, problem } = await report();
    const times = [spans.at(-1)?.to, parts.log?.savedUntil, parts.files?.savedUntil, parts.sqlite?.savedUntil];
    return { problem, behind: times.filter((time = '') => time < since) };
  }).toEqual({ behind: [] });
  return since;
}

/** Oldest first. */
async function rounds(): Promise<(RoundLabel & { id: string })[]> {
  const listed = JSON.parse(await restic('restic snapshots --json --no-lock --tag claudecluster-round'));
  const all = (listed as { id: string; tags: string[] }[]).map(({ id, tags }) => {
    const label = tags.find((tag) => tag.startsWith('round='))?.slice('round='.length) ?? '';
    return { ...JSON.parse(Buffer.from(label, 'base64url').toString()), id };
  });
  return all.sort((one, other) => Date.parse(one.at) - Date.parse(other.at));
}

/** Writes 300 MB of log that does not compress, and returns the most that PostgreSQL and the spool have held, in MB. */
async function flood(): Promise<{ log: number; spool: number }> {
  const most = { log: 0, spool: 0 };
  await sql('CREATE EXTENSION IF NOT EXISTS pgcrypto; CREATE TABLE noise (bytes bytea)');
  for (let batch = 0; batch < 10; batch += 1) {
    await sql('TRUNCATE noise; INSERT INTO noise SELECT gen_random_bytes(1000) FROM generate_series(1, 30000)');
    const sizes = await sh(`du -sm ${database}/pg_wal ${states}/.snapshots/shop/rounds/spool 2>/dev/null || true`);
    const [log = 0, spool = 0] = sizes.split('\n').map((line) => Number.parseInt(line, 10));
    Object.assign(most, { log: Math.max(most.log, log), spool: Math.max(most.spool, spool) });
  }
  await sql('DROP TABLE noise');
  return most;
}

beforeAll(async () => {
  host = at(0);
  bucket = await startBucket(fleet());
  await deployGood(host, { manifest, first });
  await sql('CREATE TABLE orders (item text)');
  const flags = ['--repository', `${bucket.url}/shop`, '--restore-file', '/root/shop.restore', '--keys-from', '-'];
  const input = Object.entries(bucket.env).map(([name, value]) => `${name}=${value}\n`);
  await host.ok(['claudecluster', 'snapshots', 'setup', 'shop', '--yes', '--every', '5s', ...flags], {
    input: input.join(''),
  });
  // The first scheduled snapshot would otherwise come in the middle of a test.
  await snapshots('save shop');
}, 600_000);
afterAll(() => bucket?.stop());
beforeEach(({ onTestFailed }) =>
  onTestFailed(async () => console.log(await sh("journalctl --merge -n 30 -u 'claudecluster-rounds@*'"))),
);

it('rounds save all data, and leave the keys on no disk and in no log', async () => {
  await order('tea');
  await saved();
  expect(Object.keys((await report()).parts)).toEqual(['log', 'files', 'sqlite', 'redis']);
  expect((await report()).parts.redis?.savedUntil).toBeDefined();
  const leaks = await restic(`printf '%s\\n' "$RESTIC_PASSWORD" "$AWS_SECRET_ACCESS_KEY" > /root/keys
    set +e; journalctl --merge | grep -Ff /root/keys
    grep -rlsFf /root/keys -D skip /run/claudecluster* /run/systemd/system /var/lib/claudecluster/services /var/lib/private; true`);
  expect(leaks).toBe('');
  expect(await sh(`stat -c '%U %a' ${base}/data/rounds-plan.json`)).toBe('root 600');
});

it('without any daemon, rounds continue after a power cut and an outage of the repository', slow, async () => {
  for (const one of fleet().hosts) await shOn(one, 'systemctl disable --now claudecluster');
  await order('milk');
  await host.cutPower();
  await host.boot();
  await saved();
  await sh('ip route add unreachable 10.77.0.200');
  await order('jam');
  const inOutage = now();
  await eventually(async () => (await report()).problem?.why).toContain('unreachable');
  await order('rice');
  await sh('ip route del unreachable 10.77.0.200');
  await saved();
  expect((await report()).spans).toHaveLength(1);

  for (const one of fleet().hosts) await shOn(one, 'systemctl enable --now --no-block claudecluster');
  await waitUntilHealthy(host, 2);
  expect(await ordersAt(inOutage)).toBe('tea milk jam');
});

it('an idle service adds nothing to the repository, and stays covered', async () => {
  await configure('SET autovacuum = off');
  await saved();
  await saved();
  const objects = () => readdirSync(join(bucket.dir, 'shop'), { recursive: true });
  const before = objects();
  await saved();
  await saved();
  expect(objects()).toEqual(before);
});

it('rounds continue during a long save and the trial of a deployment, and run no dump', slow, async () => {
  const dumps = (): number => readFileSync(dataOf(host, 'shop', 'dumped')).length;
  const before = dumps();
  await sh(`touch ${states}/shop/hold`);
  const saving = snapshots('save shop');
  await eventually(dumps).toBe(before + 1);
  const gated = writeApp(host, { manifest, first, gated: true });
  const deploying = deploy(host, gated);
  await waitForStart([host], gated);
  await order('figs');
  await saved();
  openGate(host, gated);
  expectCommitted(await deploying);
  expect(dumps()).toBe(before + 1);
  await sh(`rm ${states}/shop/hold`);
  await saving;
});

it('rounds continue during the test of a restore', slow, async () => {
  const began = now();
  let ended = '';
  const testing = snapshots('test shop').finally(() => {
    ended = now();
  });
  while (ended === '') await sql('SELECT pg_current_xact_id(), pg_sleep(0.5)');
  expect(await testing).toContain('last round verified');
  const marks = (await rounds()).flatMap(({ log }) => log?.markAt ?? []);
  expect(marks.filter((time) => began < time && time < ended).length).toBeGreaterThan(1);
});

it('a deployment, a change of secrets and a rollback are saved at once', slow, async () => {
  await snapshots('setup shop --every 1h');
  await eventually(async () => (await report()).parts.log?.everyMs).toBe(3_600_000);
  const ran = (await rounds()).at(-1)?.version;
  const releaseSaved = async () => (await rounds()).findLast(({ parts }) => parts.includes('release'))?.version;
  const secretsSaved = async () => restic(`restic dump --no-lock ${(await rounds()).at(-1)?.id} /meta/secrets.json`);
  const { version } = await deployGood(host, { manifest, first });
  await eventually(releaseSaved).toBe(version);
  expectCommitted(await change(host, 'rollback', 'shop'));
  await eventually(releaseSaved).toBe(ran);
  expectCommitted(await setSecret(host, 'shop', 'TOKEN', 'replaced'));
  await eventually(secretsSaved).toContain('replaced');
  await snapshots('setup shop --every 5s');
});

it('rounds continue through an update of PostgreSQL and an import, without a gap', slow, async () => {
  const started = (): Promise<string> => sql('SELECT pg_postmaster_start_time()');
  const before = await started();
  await sh(`cd /usr/lib/postgresql/*/bin; cp -a postgres updated; mv updated postgres
    systemctl start claudecluster-database-restart`);
  await eventually(started).not.toBe(before);
  await sh(`pg_dump -h ${database} -U app -Fc -f /root/shop.dump app`);
  await order('replaced');
  const beforeImport = now();
  for (const words of ['stop shop', 'database import shop /root/shop.dump', 'start shop'])
    await claudecluster(`${words} --yes`);
  await order('oil');
  const afterImport = await saved();
  expect((await report()).spans).toHaveLength(1);
  expect(await ordersAt(beforeImport)).toBe('tea milk jam rice figs replaced');
  expect(await ordersAt(afterImport)).toBe('tea milk jam rice figs oil');
});

it('a migration beyond the limit of the log fails no write, and the chain restarts after a gap', slow, async () => {
  await configure("SET max_slot_wal_keep_size = '64MB'");
  await configure("SET max_wal_size = '64MB'");
  const most = await flood();
  expect(most.log).toBeLessThan(200);
  expect(most.spool).toBeLessThan(100);
  await order('ham');
  await eventually(async () => (await report()).spans.length).toBeGreaterThan(1);
  await eventually(async () => (await report()).problem).toBeUndefined();
  expect(await ordersAt(await saved())).toMatch(/oil ham$/);
  expect(await snapshots('status shop')).toMatch(/gap/i);
});

it('a restore returns to a moment, and the next chain has expired rounds forgotten', slow, async () => {
  const moment = await saved();
  const { id: _, ...last } = (await rounds()).at(-1) ?? expect.unreachable();
  const expired = { ...last, chain: 'expired', at: new Date(Date.now() - 8 * 86_400_000).toISOString() };
  const label = Buffer.from(JSON.stringify(expired)).toString('base64url');
  await restic(`head -c 1M /dev/urandom | restic backup --stdin --tag claudecluster-round,service=shop,round=${label}`);
  await sql('DELETE FROM orders');
  await saved();
  await snapshots(`restore shop --at ${moment}`);
  await order('nuts');
  await eventually(async () => (await rounds()).some(({ chain }) => chain === 'expired')).toBe(false);
  await eventually(async () => (await report()).spans.at(-1)?.from ?? '').toSatisfy((from: string) => from > moment);
  expect(await ordersAt(await saved())).toMatch(/oil ham nuts$/);
  expect(await ordersAt(moment)).toMatch(/oil ham$/);
});

it('the last package uses a repository with rounds, and the slot that it inherits stays limited', slow, async () => {
  copyFileSync(await packageOf(lastRelease(), architecture()), join(host.root, 'opt/older.deb'));
  await configure("SET max_slot_wal_keep_size = '64MB'");
  await configure("SET max_wal_size = '64MB'");
  await sh('apt-get install -qq -y --allow-downgrades /opt/older.deb');
  expect(await sh("systemctl list-units --plain --no-legend 'claudecluster-rounds@*'")).toBe('');
  expect((await flood()).log).toBeLessThan(200);
  await snapshots('save shop');
  expect(await snapshots('test shop')).toContain('verified');

  await sh('apt-get install -qq -y /packages/this.deb');
  await order('eggs');
  await eventually(async () => (await report()).parts.log?.savedUntil ?? '').toSatisfy(isRecent);
  expect(await ordersAt(await saved())).toMatch(/nuts eggs$/);
});

it('after a move, the new host makes the rounds, and earlier moments stay restorable', slow, async () => {
  const before = await saved();
  await claudecluster('services move shop --to host2 --yes');
  await eventually(() => sh(leftovers)).toBe('');
  host = at(1);
  await eventually(async () => (await report()).spans.at(-1)?.to ?? '').toSatisfy(isRecent);
  await order('salt');
  expect(await ordersAt(await saved())).toMatch(/eggs salt$/);
  expect(await ordersAt(before)).toMatch(/nuts eggs$/);
});

it('the slot, the spool and the unit go when rounds or snapshots go off, and with the service', slow, async () => {
  const turnOn = async (): Promise<void> => {
    await snapshots('setup shop --every 5s --restore-file /root/shop.restore');
    await eventually(slots).toBe('1');
  };
  await saved();
  const idle = await saved();
  for (const words of ['setup shop --every off', 'off shop']) {
    await snapshots(words);
    await eventually(slots).toBe('0');
    await eventually(() => sh(leftovers)).toBe('');
    await turnOn();
  }
  expect(await ordersAt(idle)).toMatch(/eggs salt$/);
  await claudecluster('services remove shop --keep-data --yes');
  expect(await sh(`ls ${database}/pg_replslot`)).toBe('');
  await eventually(() => sh(leftovers)).toBe('');
  expect(existsSync(join(host.root, base))).toBe(false);
});
