/** `database rotate` on one installed host, under requests. Each test continues from the one before. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, beforeEach, expect, it } from 'vitest';
import { busyboxImage, writeImage } from '../support/images.ts';
import { guideBlock } from '../support/manual.ts';
import { patience } from '../support/patience.ts';
import { property, startCommand, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { networkPackages, shell, writeSmallApp } from './support/network-images.ts';
import { djangoPackages, writeShop, writeTill } from './support/order-apps.ts';
import { dataOf, deploy, expectCommitted, waitForResult, waitForState } from './support/services.ts';

const also = [...networkPackages, ...djangoPackages, 'python3-redis'];
const { at } = useHosts(1, { also, plainDisk: true, privateNetworks: true });
const slow = { timeout: 400_000 * patience };

let transcript = '';
beforeEach(({ onTestFailed }) => {
  transcript = '';
  onTestFailed(() => void process.stdout.write(transcript));
});

async function sh(script: string, code = 0): Promise<string> {
  const ran = await at(0).run(shell(`exec 2>&1\n${script}`), { timeoutMs: 200_000 });
  transcript += `$ ${script}\n${ran.stdout}\n`;
  expect(ran.code, ran.stdout).toBe(code);
  return ran.stdout.trim().replace(/\s+/g, ' ');
}
const eventually = <T>(read: () => T) => expect.poll(read, { timeout: 60_000 * patience, interval: 500 });
const rotate = (service = 'shop', code = 0) => sh(`claudecluster database rotate ${service} --yes`, code);

const urls = async (): Promise<string[]> =>
  (await sh('claudecluster run shop -- printenv DATABASE_URL REDIS_URL')).match(/\w+:\/\/\S+/g) ?? [];

/** Whether PostgreSQL and Redis let an ordinary client of the host in. */
async function logsIn([postgres, redis]: string[]): Promise<boolean[]> {
  const answers = await sh(`psql ${postgres} -Atc 'SELECT 42' || true; redis-cli -u ${redis} PING`);
  expect(answers).toMatch(/^(42|.*authentication failed).*(PONG|WRONGPASS)/);
  return [answers.startsWith('42'), answers.includes('PONG')];
}

const answersOf = (service: string): string[] =>
  readFileSync(join(at(0).root, `root/${service}.answers`), 'utf8').match(/(?<= )\d{3}$/gm) ?? [];

/** Sends ten requests a second, for at most five minutes, and expects that none fails. */
async function underRequests(service: string, path: string, work: () => Promise<unknown>): Promise<void> {
  const moreAnswers = async (): Promise<void> => {
    const before = answersOf(service).length;
    await eventually(() => answersOf(service).length).toBeGreaterThan(before + 15);
  };
  await sh(`: > /root/${service}.answers
    systemd-run --collect --unit=customer -p StandardOutput=append:/root/${service}.answers \\
      curl -skN --rate 10/s -b /root/cookies -w ' %{http_code}\\n' 'https://${service}.localhost${path}#[1-3000]'`);
  try {
    await moreAnswers();
    await work();
    await moreAnswers();
  } finally {
    await sh('systemctl stop customer');
  }
  expect(new Set(answersOf(service))).toEqual(new Set(['200']));
}

const askBoth = 'psql "$DATABASE_URL" -c "SELECT 1" >/dev/null && redis-cli -e -u "$REDIS_URL" PING >/dev/null 2>&1';
const failures = (): string => dataOf(at(0), 'shop', 'failures');
const broken = (): string => dataOf(at(0), 'shop', 'broken');

/** Django opens a connection to PostgreSQL for every request. The worker and the health check do so for Redis too. */
function writeDjango(version: string) {
  const app = writeShop(at(0), version, {
    redis: true,
    run: shell('! [ -e ~/broken ] && exec gunicorn --bind 127.0.0.1:$PORT "django.core.wsgi:get_wsgi_application()"'),
    ready: '60s',
    health: { exec: shell(`curl -fs 127.0.0.1:$PORT && ${askBoth}`) },
    processes: { worker: shell(`while sleep 0.5; do ${askBoth} || date >> ~/failures; done`) },
    schedule: {
      report: {
        at: '@yearly',
        run: shell(`touch ~/began; until [ -e ~/go ]; do sleep 0.2; done; ${askBoth} && touch ~/done`),
      },
    },
  });
  const settings = `
import os
part = lambda name: os.environ['CLAUDECLUSTER_DATABASE_' + name]
DATABASES['default'].update({name: part(name) for name in ['HOST', 'PORT', 'USER', 'PASSWORD']})
CACHES = {'default': {'BACKEND': 'django.core.cache.backends.redis.RedisCache', 'LOCATION': os.environ['REDIS_URL']}}
SESSION_ENGINE = 'django.contrib.sessions.backends.cached_db'`;
  writeFileSync(join(at(0).root, app.dir, 'settings.py'), settings, { flag: 'a' });
  return app;
}

let first: string[];

beforeAll(() => sh('systemctl mask --now postgresql redis-server haproxy').then(() => {}));

it('Django fails no request, and the old passwords and their sessions end', slow, async () => {
  for (const version of ['1.0.0', '1.1.0']) expectCommitted(await deploy(at(0), writeDjango(version)));
  await eventually(() => sh('curl -fsk -c /root/cookies https://shop.localhost/login')).toBe('');
  await sh(`claudecluster snapshots setup shop --repository /srv/snapshots --restore-file /root/shop.restore --every off --yes
    claudecluster snapshots save shop --yes`);
  first = await urls();
  await sh(`systemd-run --unit=former-postgres psql ${first[0]} -c 'SELECT pg_sleep(300)'
    systemd-run --unit=former-redis redis-cli -u ${first[1]} BLPOP nothing 300`);
  const started = await property(at(0), 'claudecluster-postgres@shop', 'InvocationID');
  await underRequests('shop', '/order', async () => {
    expect(await sh(`${guideBlock('database.md', 'Replace the passwords').trim()} --yes`)).toContain('refuse the old');
    expect(await logsIn(first)).toEqual([false, false]);
  });
  expect(await logsIn(await urls())).toEqual([true, true]);
  expect(await sh('systemctl is-active former-postgres former-redis || true')).not.toMatch(/\bactive/);
  expect(await property(at(0), 'claudecluster-postgres@shop', 'InvocationID')).toBe(started);
  expect(await sh('grep -c "shop: database rotate" /var/lib/claudecluster/node/data/audit/*')).not.toBe('0');
});

it(
  'after a failed restart and a crash of the databases, both passwords work until the next attempt',
  slow,
  async () => {
    const before = await urls();
    writeFileSync(broken(), '');
    await underRequests('shop', '/order', async () => expect(await rotate('shop', 4)).toContain('still accept'));
    const between = await urls();
    expect(existsSync(failures())).toBe(false);
    await sh('systemctl restart claudecluster-postgres@shop claudecluster-redis@shop');
    expect([...(await logsIn(before)), ...(await logsIn(between))]).toEqual([true, true, true, true]);
    expect(await sh('claudecluster services show shop')).toContain('still accept their old passwords');
    rmSync(broken());
    await waitForState(at(0), 'shop', 'healthy');
    rmSync(failures(), { force: true });
    await underRequests('shop', '/order', rotate);
    expect([...(await logsIn(before)), ...(await logsIn(between))]).toEqual([false, false, false, false]);
  },
);

it('without its client, the host waits for a running schedule, and then completes the change', slow, async () => {
  const before = await urls();
  const has = (file: string): boolean => existsSync(dataOf(at(0), 'shop', file));
  await sh('claudecluster jobs run shop report --detach');
  await eventually(() => has('began')).toBe(true);
  await underRequests('shop', '/order', async () => {
    const command = startCommand(at(0), ['claudecluster', 'database', 'rotate', 'shop', '--yes']);
    await eventually(() => sh('claudecluster services show shop')).toContain('a schedule or a `run` command');
    await command.signal('KILL');
    await waitForResult(at(0), 'shop');
    expect(await logsIn(before)).toEqual([true, true]);
    writeFileSync(dataOf(at(0), 'shop', 'go'), '');
    await eventually(() => logsIn(before)).toEqual([false, false]);
    await sh('claudecluster rollback shop --yes');
  });
  expect([has('done'), has('failures')]).toEqual([true, false]);
});

it('a power cut completes a change, and an older snapshot brings no old password back', slow, async () => {
  const before = await urls();
  writeFileSync(broken(), '');
  await rotate('shop', 4);
  rmSync(broken());
  const now = await urls();
  await at(0).cutPower();
  await at(0).boot();
  await waitUntilHealthy(at(0), 1);
  await waitForState(at(0), 'shop', 'healthy');
  expect([...(await logsIn(before)), ...(await logsIn(now))]).toEqual([false, false, true, true]);
  const oldest = JSON.parse(await sh('claudecluster snapshots list shop --json 2>/dev/null')).snapshots.findLast(
    (one: { local?: true }) => !one.local,
  );
  await sh(`claudecluster snapshots restore shop ${oldest.id} --yes`);
  expect([...(await logsIn(first)), ...(await logsIn(now))]).toEqual([false, false, true, true]);
  await sh('claudecluster stop shop --yes');
  expect(await rotate()).toContain('stays stopped');
  expect(await logsIn(now)).toEqual([false, false]);
});

it("Sequelize's pool fails no request", slow, async () => {
  expectCommitted(await deploy(at(0), await writeTill(at(0), '1.0.0')));
  await eventually(() => sh('curl -fsk https://till.localhost/')).toBe('');
  await underRequests('till', '/order', () => rotate('till'));
});

it('an image with a network of its own fails no request', slow, async () => {
  const login = 'printf "AUTH $CLAUDECLUSTER_REDIS_PASSWORD\\nPING\\nQUIT\\n" | nc 127.0.0.1 $CLAUDECLUSTER_REDIS_PORT';
  const page = `#!/bin/sh\n${login} | grep -q PONG || printf 'Status: 500 No Redis\\r\\n'\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'`;
  const app = writeSmallApp(at(0), 'blog', '1.0.0', { domain: 'blog.localhost', redis: true });
  const image = busyboxImage({ 'app/index.html': '', 'app/cgi-bin/ping': page }, { Cmd: ['httpd', '-f', '-p', '80'] });
  writeImage(join(at(0).root, app.dir, 'image.tar'), image);
  expectCommitted(await deploy(at(0), app));
  await eventually(() => sh('curl -fsk https://blog.localhost/')).toBe('');
  await underRequests('blog', '/cgi-bin/ping', () => rotate('blog'));
});
