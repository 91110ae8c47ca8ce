/**
 * The moments of a service on Debian 12, read there and on two bare servers. Debian 13 has another major version of
 * PostgreSQL, which the restore installs. Each test continues from the one before.
 */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { offerPackages } from '../hosts/support/debian-archive.ts';
import type { Fleet } from '../hosts/support/fleet.ts';
import type { Host } from '../hosts/support/host.ts';
import { type Laptop, startWithLaptop } from '../hosts/support/laptop.ts';
import { patience } from '../support/patience.ts';
import { type Bucket, startBucket } from '../support/s3.ts';
import { waitFor } from '../support/wait.ts';
import { slowly } from './support/rounds-site.ts';

const debians = ['12', '13', '12'];
const manifest = { run: 'sleep infinity', database: 'postgres', redis: true, data: ['uploads', 'db'], soak: '1s' };

/** With an id, it stores that in all four places. It prints what they have. */
const store = `redis="redis-cli --no-auth-warning -u $REDIS_URL"
sqlite() { node --no-warnings -p "new (require('node:sqlite').DatabaseSync)('db/notes').prepare('$1').all().map((row) => row.id).join(' ')"; }
if [ -n "$1" ]; then
  psql -qc "SET client_min_messages = error; CREATE TABLE IF NOT EXISTS orders (id int); INSERT INTO orders VALUES ($1)"
  touch uploads/$1; $redis RPUSH orders $1
  sqlite 'CREATE TABLE IF NOT EXISTS notes (id)'; sqlite "INSERT INTO notes VALUES ($1)"
fi > /dev/null
echo $CLAUDECLUSTER_VERSION rows $(psql -Atc 'TABLE orders') files $(ls uploads/) sqlite $(sqlite 'SELECT id FROM notes') redis $($redis LRANGE orders 0 -1)
`;

let fleet: Fleet;
let laptop: Laptop;
let bucket: Bucket;
let snapshot: string;
/** After the second order. Rounds save Redis seldom, so it has the state of the snapshot. */
let at: string;
const thatMoment = '1.0.0 rows 1 2 files 1 2 sqlite 1 2 redis 1';

const hostAt = (index: number): Host => fleet.hosts[index] as Host;

async function type(line: string, exitCode = 0): Promise<string> {
  const options = { env: bucket.env, timeoutMs: 600_000 };
  const { code, stdout } = await laptop.run(['sh', '-ec', `exec 2>&1; ${line}`], options);
  console.log(`${new Date().toISOString()} $ ${line}\n${stdout.slice(-4_000)}`);
  expect(code, stdout).toBe(exitCode);
  return stdout.replace(/\s+/g, ' ').trim();
}

const order = (id: number) => type(`claudecluster run shop -- sh -e store.sh ${id}`);
const stored = (words = 'shop') => type(`claudecluster run ${words} -- sh -e store.sh 2> /dev/null`);

async function untilCovered(): Promise<void> {
  const now = new Date().toISOString();
  const isCovered = async (): Promise<boolean> => {
    const { stdout } = await laptop.run(['claudecluster', 'snapshots', 'status', 'shop', '--json']);
    return JSON.parse(stdout).snapshots.hosts[0].rounds.spans.at(-1)?.to >= now;
  };
  await waitFor('a round', isCovered, slowly);
}

async function replaceServer(lost: Host, next: Host): Promise<void> {
  await lost.cutPower();
  await next.boot();
  rmSync(join(laptop.home, '.config/claudecluster'), { recursive: true });
  await type(`claudecluster setup root@${next.name} --yes`);
}

beforeAll(async () => {
  ({ fleet, laptop } = await startWithLaptop(3, { debians, privateNetworks: true }));
  bucket = await startBucket(fleet);
  for (const [index, debian] of debians.entries())
    await offerPackages(hostAt(index), ['postgresql', 'redis-server'], debian);
  for (const host of fleet.hosts.slice(1)) await host.cutPower();
  for (const name of ['shop', 'staging']) {
    mkdirSync(join(laptop.home, name));
    writeFileSync(join(laptop.home, name, 'claudecluster.yaml'), stringify({ name, ...manifest }));
    writeFileSync(join(laptop.home, name, 'store.sh'), store);
  }
  await laptop.own();
  await type(`cd shop; claudecluster setup root@host1 --yes; claudecluster deploy --yes --version 1.0.0
    claudecluster snapshots setup --repository ${bucket.url}/shop --restore-file ~/shop.restore --every 5s`);
  await untilCovered();
  await type("claudecluster run shop -- psql -c 'CREATE UNLOGGED TABLE sessions (id int)' -c 'CREATE DATABASE extra'");
  await order(1);
  snapshot = JSON.parse(await type('claudecluster snapshots save shop --json 2> /dev/null')).tasks[0].result.snapshot
    .id;
  await order(2);
  await untilCovered();
  at = new Date().toISOString();
  await type("claudecluster run shop -- psql -c 'DROP DATABASE extra'");
  await type('cd shop; echo 2 > CHANGES; claudecluster deploy --yes --version 2.0.0');
  await order(3);
  await untilCovered();
}, 1_500_000 * patience);
afterAll(async () => {
  await bucket?.stop();
  await fleet?.stop();
});

it('`run --at` has the release and all data of the moment, and is only for operators', async () => {
  expect(await stored(`shop --at ${at}`)).toBe(thatMoment);
  await type('umask 077; claudecluster operator create ben --role deployer > ben.yaml');
  const asDeployer = `claudecluster services --config ben.yaml; ! claudecluster run shop --config ben.yaml --at ${at} -- true`;
  expect(await type(asDeployer)).toMatch(/deployer \S+ may not/);
});

it('a moment that is not covered is refused with one that is, and an idle service is covered up to the present', async () => {
  const refusal = await type('claudecluster snapshots restore shop --at 2h --yes', 3);
  const [nearest = ''] = /--at '.*?'/.exec(refusal) ?? [];
  const plan = await type(`TZ=Asia/Tokyo claudecluster snapshots restore shop ${nearest} --dry-run`);
  expect(plan).toContain('local time (Asia/Tokyo)');
  const idleAt = new Date().toISOString();
  await untilCovered();
  expect(await stored(`shop --at ${idleAt}`)).toBe('2.0.0 rows 1 2 3 files 1 2 3 sqlite 1 2 3 redis 1');
});

it('a copy gets the data of the moment without Redis, and keeps its release', async () => {
  await type('cd staging; claudecluster deploy --yes --version 9.0.0');
  await type(`claudecluster snapshots restore staging --copy-of shop --at ${at} --yes`);
  expect(await stored('staging')).toBe('9.0.0 rows 1 2 files 1 2 sqlite 1 2 redis');
});

it('after a power cut in `run --at`, the next test deletes its copy and replays the last round', async () => {
  const copies = () => hostAt(0).ok(['ls', '/var/lib/private/claudecluster-services/.snapshots/shop/run-at']);
  await type(`claudecluster run shop --at ${at} -- sh -c 'echo open; exec sleep 1000' > output 2>&1 &
    until grep -qs ^open output; do kill -0 $!; sleep 0.2; done`);
  await hostAt(0).cutPower();
  await hostAt(0).boot();
  expect(await copies()).not.toBe('');
  const answers = async () => (await laptop.run(['claudecluster', 'run', 'shop', '--', 'true'])).code === 0;
  await waitFor('the service', answers, slowly);
  await untilCovered();
  expect(await type('claudecluster snapshots test shop')).toContain('data and last round verified');
  expect(await copies()).toBe('');
});

it('Debian 13 says before it starts which writes it cannot replay, and refuses an exact moment', async () => {
  await replaceServer(hostAt(0), hostAt(1));
  const restore = 'claudecluster snapshots restore shop --from ~/shop.restore --yes';
  expect(await type(restore)).toMatch(
    /only PostgreSQL 15 can replay.*Warning: PostgreSQL lacks its writes from .* has PostgreSQL 17.*: fetching/,
  );
  const lossy = await stored();
  expect(lossy).toMatch(/^1\.0\.0 rows 1 files 1 2 3 sqlite 1 2 3 redis 1/);
  expect(await type(`${restore} --at ${at}`, 3)).toContain('install postgresql-15');
  expect(await stored()).toBe(lossy);
  await untilCovered();
});

it('another Debian 12 gets that moment, and by an ID the last round of the first server', async () => {
  await replaceServer(hostAt(1), hostAt(2));
  const restore = 'claudecluster snapshots restore shop --from ~/shop.restore --yes';
  expect(await type(`${restore} --at ${at}`)).toMatch(/unlogged table sessions comes back empty.*: fetching/);
  expect(await stored()).toBe(thatMoment);
  await type('claudecluster run shop -- psql -d extra -c SELECT');
  await type(`${restore} --at latest ${snapshot}`);
  expect(await stored()).toMatch(/^2\.0\.0 rows 1 2 3 files 1 2 3 sqlite 1 2 3 redis 1/);
});
