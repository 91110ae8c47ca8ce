/**
 * Causes and ends each condition on one host with a small disk, and compares all views. Each test continues from the one
 * before, so that the ten quiet minutes after the kill pass during the others.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { useHosts } from './support/cluster.ts';
import { expectInEveryView, viewDefaults } from './support/condition-views.ts';
import { offerPackages } from './support/debian-archive.ts';
import { behindProxy, fetchFrom, localSite, proxyPackages, type Site, waitForSite } from './support/domains.ts';
import { change, dataOf, deployGood } from './support/services.ts';

const { at, fleet } = useHosts(1, { also: proxyPackages, diskMiB: 1_500, defaults: viewDefaults });
const codes = [
  'service.out-of-memory',
  'service.errors',
  'service.database-down',
  'service.old-release',
  'node.disk-low',
];
const minuteMs = 60_000;

/** It runs outside the host, and prints a line for each request and each second. */
const receiverProgram = `
  http.createServer(async (request, response) => {
    const body = await require('node:stream/consumers').text(request);
    console.log(request.url === '/ping' ? 'ping' : JSON.parse(body).type.replace('claudecluster.', ''));
    response.end();
  }).listen(8080, '10.77.0.200', () => setInterval(console.log, 1000, 'second'));
  process.stdin.on('end', process.exit).resume();`;
let receiver: ChildProcess;
let site: Site;
const received: string[] = [];
const countOf = (type: string): number => received.filter((one) => one === type).length;

const cli = (...words: string[]): Promise<string> => at(0).ok(['claudecluster', ...words]);
const shell = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script]);

/** `meanwhile` runs before each check. */
const notified = (type: string, timeoutMs: number, meanwhile?: () => Promise<unknown>) =>
  waitFor(`the notification ${type}`, () => received.includes(type) || meanwhile?.().then(() => false), {
    timeoutMs,
    everyMs: 1_000,
  });

const shopApp = behindProxy('shop.localhost', {
  manifest: { database: 'postgres' },
  last: `server.prependListener('request', (request, response) => {
    if (request.url === '/' && fs.existsSync(process.env.STATE_DIRECTORY + '/broken')) response.statusCode = 500;
  });`,
});
const cartApp = {
  manifest: { name: 'cart', limits: { memory: '128M' } },
  last: `server.on('request', ({ url }) => url === '/eat' && Array.from({ length: 100 }, () => Buffer.alloc(20 << 20, 1)));`,
};

beforeAll(async () => {
  const started = spawn(fleet().nodeInLan, ['-e', receiverProgram], { stdio: ['pipe', 'pipe', 'inherit'] });
  receiver = started;
  await once(
    createInterface(started.stdout).on('line', (line) => received.push(line)),
    'line',
  );
  await offerPackages(at(0), ['postgresql']);
  await shell('apt-get update -qq; apt-get install -qq -y postgresql; systemctl stop postgresql');
  const app = await deployGood(at(0), shopApp);
  site = await localSite(at(0), 'shop.localhost');
  await waitForSite(at(0), site, app);
  await deployGood(at(0), cartApp);
  await deployGood(at(0), cartApp);
}, 5 * minuteMs);
afterAll(() => void receiver?.stdin?.end());

it('a healthy server passes the check, and says that nobody would be notified', async () => {
  expect(await cli('status', '--check')).toMatch(/nobody/i);
  await cli('notify', 'add', 'bot', 'http://10.77.0.200:8080/hook');
  await cli('notify', 'add', 'alive', 'http://10.77.0.200:8080/ping', '--ping');
  expect(await cli('status', '--check')).not.toMatch(/nobody/i);
});

it('a kill for memory is a condition', async () => {
  // On a machine with cgroup v1, a host's systemd cannot enforce the limit of the service.
  at(0).limitMemory(1_500);
  await at(0).run(['curl', '--max-time', '60', 'http://127.0.0.1:3000/eat']);
  await notified('service.out-of-memory', minuteMs).finally(() => at(0).limitMemory(null));
  await expectInEveryView(at(0), 'service.out-of-memory', true);
  expect((await change(at(0), 'rollback', 'cart', '--local')).code).toBe(0);
});

it(
  'a low disk is reported while writes still succeed',
  async () => {
    const grow = `d=/var/lib/claudecluster; head -c 20M /dev/zero >> $d/filler`;
    await shell('d=/var/lib/claudecluster; fallocate -l $(($(df -m --output=avail $d | tail -1) - 400))M $d/filler');
    // 20 MB arrive every three seconds, and any failed write fails the test.
    for (let seconds = countOf('second'); !received.includes('node.disk-low'); seconds = countOf('second')) {
      await shell(grow);
      await waitFor('three seconds', () => countOf('second') >= seconds + 3, { timeoutMs: minuteMs });
    }
    await expectInEveryView(at(0), 'node.disk-low', true);
    const usage = await cli('status', '--disk');
    for (const kind of [/releases/i, /data/i, /journal/i]) expect(usage).toMatch(kind);
    await shell('rm /var/lib/claudecluster/filler');
    await notified('node.disk-low-ended', 2 * minuteMs);
    await expectInEveryView(at(0), 'node.disk-low', false);
  },
  5 * minuteMs,
);

it('a host that stays on an old release is a condition until the next deployment', async () => {
  await notified('service.old-release', 3 * minuteMs);
  await expectInEveryView(at(0), 'service.old-release', true);
  await deployGood(at(0), cartApp);
  await expectInEveryView(at(0), 'service.old-release', false);
});

it(
  'failing requests and a database that is down are conditions, also across a restart of the daemon',
  async () => {
    const visit = () => fetchFrom(at(0), site);
    const both = ['service.errors', 'service.database-down'];
    writeFileSync(dataOf(at(0), 'shop', 'broken'), '');
    await shell('systemctl stop claudecluster-postgres@shop.service');
    for (const code of both) await notified(code, 2 * minuteMs, visit);
    await shell('systemctl restart claudecluster');
    await waitFor('the leader', async () => JSON.parse(await cli('status', '--json')).cluster.leader, {
      timeoutMs: minuteMs,
    });
    for (const code of both) await expectInEveryView(at(0), code, true);
    rmSync(dataOf(at(0), 'shop', 'broken'));
    await shell('systemctl start claudecluster-postgres@shop.service');
    for (const code of both) await notified(`${code}-ended`, 5 * minuteMs, visit);
    for (const code of both) await expectInEveryView(at(0), code, false);
  },
  10 * minuteMs,
);

it(
  'the kill ends after ten quiet minutes, and each code has one beginning and one end',
  async () => {
    await notified('service.out-of-memory-ended', 11 * minuteMs);
    await expectInEveryView(at(0), 'service.out-of-memory', false);
    await cli('status', '--check');
    for (const code of codes) expect(received.filter((type) => type.startsWith(code))).toEqual([code, `${code}-ended`]);
  },
  12 * minuteMs,
);

it('the pings stop after a power cut, and return after the boot', async () => {
  await at(0).cutPower();
  const [pings, seconds] = [countOf('ping'), countOf('second')];
  expect(pings).toBeGreaterThanOrEqual(9);
  await waitFor('the time of the next ping', () => countOf('second') > seconds + 65, { timeoutMs: 2 * minuteMs });
  expect(countOf('ping')).toBe(pings);
  await at(0).boot();
  await waitFor('a ping', () => countOf('ping') > pings, { timeoutMs: 2 * minuteMs });
});
