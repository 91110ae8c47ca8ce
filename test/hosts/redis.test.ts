/** `redis: true` on one installed host. Each test continues from the one before. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFailed } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { property } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';

const timeoutMs = 400_000;
const unit = 'claudecluster-redis@shop';
const cli = 'redis-cli --no-auth-warning -u "$REDIS_URL"';

let fleet: Fleet;
let laptop: Laptop;
let host: Host;

beforeAll(async () => {
  ({ fleet, laptop } = await startWithLaptop(1, { privateNetworks: true }));
  [host] = fleet.hosts as [Host];
  await offerPackages(host, ['redis-server', 'restic', 'python3-venv']);
  mkdirSync(join(laptop.home, 'shop'));
}, 2 * timeoutMs);
afterAll(() => fleet?.stop());

/** Its processes exit unless Redis is ready when they start. */
async function writeShop(fields: object = {}): Promise<void> {
  const manifest = {
    name: 'shop',
    run: ['sh', '-c', `${cli} PING && printenv REDIS_URL && exec node server.js`],
    domain: 'shop.localhost',
    soak: '1s',
    redis: true,
    requires: ['REDIS_URL'],
    releaseCommand: ['sh', '-c', `echo "length $(${cli} RPUSH jobs one)"`],
    processes: { worker: ['sh', '-c', `${cli} PING && exec sleep infinity`] },
    environments: { staging: { port: 8001 } },
    ...fields,
  };
  writeFileSync(join(laptop.home, 'shop/claudecluster.yaml'), JSON.stringify(manifest));
  writeFileSync(
    join(laptop.home, 'shop/server.js'),
    "require('http').createServer((_, to) => to.end()).listen(process.env.PORT)",
  );
  await laptop.own();
}

/** Runs claudecluster in the project's directory, and returns both outputs as one line. */
async function run(words: string, { mayFail = false } = {}): Promise<string> {
  const { code, stdout } = await laptop.run(['sh', '-c', `claudecluster ${words} 2>&1`], { cwd: 'shop', timeoutMs });
  onTestFailed(() => void process.stdout.write(`$ ${words}\n${stdout}\n`));
  if (!mayFail) expect(code, stdout).toBe(0);
  return stdout.trim().replace(/\s+/g, ' ');
}

const ask = (command: string, service = 'shop'): Promise<string> => run(`run ${service} -- sh -c '${cli} ${command}'`);
const shows = (text: string): Promise<unknown> =>
  waitFor(text, async () => (await run('services', { mayFail: true })).includes(text), {
    timeoutMs: 150_000,
    everyMs: 3_000,
  });

it("`setup` installs Redis without starting Debian's server", { timeout: 2 * timeoutMs }, async () => {
  await writeShop();
  await run('setup root@host1 --name prod --yes');
  expect(await property(host, 'redis-server', 'UnitFileState')).toBe('disabled');
  expect(await host.ok(['ls', '/var/lib/redis'])).toBe('');
  expect(await run('deploy --yes')).toContain('gets its own Redis on host1');
  expect(await run('logs shop')).toContain('redis://default:***@127.0.0.1');
  await shows('Redis memory');
  const exposure = await host.ok(['systemd-analyze', 'security', '--no-pager', unit]);
  expect(Number(/Overall exposure level for \S+: ([\d.]+)/.exec(exposure)?.[1])).toBeLessThanOrEqual(2);
});

it('a rehearsal gets an empty Redis, and no deployment restarts the real one', async () => {
  const before = await property(host, unit, 'InvocationID');
  await writeShop({ rehearse: true });
  expect(await run('deploy --yes')).toContain('| length 2');
  expect(await run('logs shop')).toContain('rehearsal | length 1');
  expect(await property(host, unit, 'InvocationID')).toBe(before);
});

it('a snapshot has the jobs, and a copy gets none', { timeout: timeoutMs }, async () => {
  await run('snapshots setup shop --repository /srv/snapshots --restore-file ../shop.restore --yes');
  await run('snapshots save shop --yes');
  expect(await run('snapshots test shop --json')).toMatch(/"started": ?true/);
  await ask('LPOP jobs');
  expect(await run('snapshots restore shop --yes')).toContain('may run again');
  expect(await ask('LLEN jobs')).toBe('2');
  await run('snapshots restore shop --undo --yes');
  await run('deploy --env staging --yes');
  expect(await run('snapshots restore shop-staging --copy-of shop --yes')).toContain('Redis of shop is not copied');
  expect([await ask('LLEN jobs'), await ask('LLEN jobs', 'shop-staging')]).toEqual(['1', '0']);
});

it("a copy's worker waits for `resume`, and a rename brings the jobs", { timeout: timeoutMs }, async () => {
  const workerOf = (name: string) => property(host, `claudecluster-process-worker.1@${name}`, 'ActiveState');
  expect(await workerOf('shop-staging')).toBe('inactive');
  await run('snapshots resume shop-staging');
  await waitFor('the worker', async () => (await workerOf('shop-staging')) === 'active', { timeoutMs: 60_000 });
  await run('stop shop --yes');
  await run('snapshots restore store --copy-of shop --rename --yes');
  await writeShop({ name: 'store', domain: 'store.localhost' });
  await run('deploy --yes');
  // Its migration adds one.
  expect([await ask('LLEN jobs', 'store'), await workerOf('store')]).toEqual(['2', 'active']);
  await run('start shop --yes');
});

it('a stopped Redis is a condition, and a removal leaves no unit', async () => {
  await host.ok(['systemctl', 'stop', unit]);
  expect(await property(host, unit, 'Result')).toBe('success');
  await shows('Redis server accepts no connections');
  expect(await ask('LLEN jobs')).toBe('1');
  expect(await run('services remove shop --yes')).toContain('shop/.claudecluster-redis');
  const left = "systemctl list-units --no-legend '*redis*@shop.*'; find /run/systemd/system -name '*redis*@shop.*'";
  await waitFor('no unit', async () => (await host.ok(['sh', '-c', left])) === '', { timeoutMs: 60_000 });
});
