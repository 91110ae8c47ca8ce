/** What the databases and the memory of one installed host excuse. Each test continues from the one before. */
import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { initCluster, waitUntilHealthy } from './support/cluster.ts';
import { type Fleet, startFleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { networkPackages } from './support/network-images.ts';
import {
  type App,
  type AppOptions,
  deploy,
  deployGood,
  listServices,
  openGate,
  type Result,
  waitForStart,
  waitForState,
  writeApp,
} from './support/services.ts';

const timeout = 200_000;
const [postgres, redis] = ['claudecluster-postgres@shop', 'claudecluster-redis@shop'];
let fleet: Fleet;
let host: Host;

/** `ask` throws unless both databases answer. */
const client = `
  import { execFileSync, spawn } from 'node:child_process';
  const ask = () => {
    execFileSync('psql', ['-c', 'SELECT 1', process.env.DATABASE_URL], { timeout: 3000 });
    execFileSync('redis-cli', ['-e', '--no-auth-warning', '-u', process.env.REDIS_URL, 'PING'], { timeout: 3000 });
  };`;
const failsWithout = (paths: string): string => `
  const [answer] = server.listeners('request');
  server.removeAllListeners('request').on('request', (request, response) => {
    try { if (${paths}.test(request.url)) ask(); } catch { return response.writeHead(500).end(); }
    answer(request, response);
  });`;
const fills = (mebibytes: number): string => `globalThis.kept = Buffer.alloc(${mebibytes} * 2 ** 20, 1);`;

function optionsOf({ manifest, first = '', ...rest }: AppOptions = {}): AppOptions {
  const fields = { name: 'shop', port: undefined, domain: 'shop.localhost', database: 'postgres', redis: true };
  return { ...rest, first: client + first, manifest: { ...fields, ready: '20s', watch: 'off', ...manifest } };
}

/** Runs `fault` after the release has started, and before it does anything else. */
async function deployDuring(options: AppOptions, fault: () => Promise<unknown>): Promise<Result> {
  const app: App = writeApp(host, optionsOf({ ...options, gated: true }));
  const result = deploy(host, app);
  await waitForStart([host], app);
  await fault();
  openGate(host, app);
  return result;
}

function expectFailure({ outcome, text }: Result, isBlocked: boolean, words: RegExp): void {
  expect(outcome, text).not.toBe('committed');
  expect(text).toMatch(words);
  expect(text.includes('"blocked":true'), text).toBe(isBlocked);
}

const systemctl = (...words: string[]): Promise<string> => host.ok(['systemctl', ...words]);

beforeAll(async () => {
  fleet = await startFleet(1, { packages: inject('packages'), also: networkPackages });
  [host] = fleet.hosts as [Host];
  await host.ok(['dpkg', '--install', '/packages/this.deb']);
  await initCluster(host);
  await waitUntilHealthy(host, 1);
}, 600_000);
afterAll(() => fleet?.stop());

it('a first release whose database starts too slowly is not blocked', { timeout }, async () => {
  const dropIn = '/run/systemd/system/claudecluster-postgres@.service.d';
  await host.ok(['sh', '-c', `mkdir ${dropIn} && printf '[Service]\\nExecStartPre=sleep 8\\n' > ${dropIn}/slow.conf`]);
  await systemctl('daemon-reload');
  const result = await deploy(host, writeApp(host, optionsOf({ manifest: { ready: '4s' } })));
  await host.ok(['rm', '-r', dropIn]);
  await systemctl('daemon-reload');
  expectFailure(result, false, /the PostgreSQL of shop (had not started yet|took \d+s)/);
});

it('a first release that waits for its slow database and then crashes is blocked', { timeout }, async () => {
  const dropIn = '/run/systemd/system/claudecluster-postgres@slow.service.d';
  await host.ok(['sh', '-c', `mkdir ${dropIn} && printf '[Service]\\nExecStartPre=sleep 8\\n' > ${dropIn}/slow.conf`]);
  await systemctl('daemon-reload');
  const manifest = { name: 'slow', domain: 'slow.localhost', ready: '60s' };
  expectFailure(
    await deploy(host, writeApp(host, optionsOf({ first: 'process.exit(1);', manifest }))),
    true,
    /exit code 1/,
  );
  await host.ok(['claudecluster', 'services', 'remove', 'slow', '--yes']);
});

it('a first release that crashes while its databases run is blocked', { timeout }, async () => {
  const app = writeApp(host, optionsOf({ first: 'process.exit(1);', manifest: { ready: '60s' } }));
  expectFailure(await deploy(host, app), true, /exit code 1/);
  await deployGood(host, optionsOf({ manifest: { ready: '60s' } }));
});

it('a release that crashes beside the old one while Redis is frozen is not blocked', { timeout }, async () => {
  const result = await deployDuring({ last: 'ask();' }, () => systemctl('kill', '--signal=STOP', redis));
  await systemctl('kill', '--signal=CONT', redis);
  expectFailure(result, false, /the Redis of shop was down.*claudecluster logs shop --process redis/);
});

it('a release in place that never recovers from a killed PostgreSQL is not blocked', { timeout }, async () => {
  const last = 'try { ask(); } catch { server.close(); setInterval(() => {}, 1000); }';
  const options = { last, manifest: { overlap: false, ready: '15s' } };
  const result = await deployDuring(options, () => systemctl('kill', '--signal=KILL', postgres));
  expectFailure(result, false, /the PostgreSQL of shop was down/);
});

it('a release that fails its smoke test while PostgreSQL is stopped is not blocked', { timeout }, async () => {
  const result = await deployDuring({ last: failsWithout('/^\\/$/') }, () => systemctl('stop', postgres));
  await systemctl('start', postgres);
  expectFailure(result, false, /the PostgreSQL of shop was down/);
});

it('a release that uses up the connections is blocked, although the old one fails too', { timeout }, async () => {
  await host.ok([
    'claudecluster',
    'run',
    'shop',
    '--',
    'psql',
    '-U',
    'postgres',
    '-c',
    'ALTER SYSTEM SET max_connections = 20',
  ]);
  await systemctl('restart', postgres);
  await deployGood(host, optionsOf({ last: failsWithout('/^\\/$/') }));
  const first = `
    for (let open = 0; open < 20; open += 1) {
      const session = spawn('psql', [process.env.DATABASE_URL]);
      session.stdin.on('error', () => {}).write('SELECT 1;\\n');
      await new Promise((go) => session.on('exit', go).stdout.on('data', go));
    }`;
  const result = await deploy(host, writeApp(host, optionsOf({ first, last: failsWithout('/^\\/$/') })));
  expectFailure(result, true, /the PostgreSQL of shop ran out of connections/);
});

it('a release that crashes under `watch` while Redis is frozen is not blocked', { timeout }, async () => {
  const last = 'setInterval(ask, 300);';
  const app = await deployGood(host, optionsOf({ last, manifest: { watch: '5m' } }));
  await systemctl('kill', '--signal=STOP', redis);
  const isReplaced = async () => !JSON.stringify((await listServices(host))[0]?.nodes).includes(`"${app.version}"`);
  await waitFor('the rollback', async () => (await listServices(host))[0]?.deployment?.outcome === null, {
    timeoutMs: 90_000,
  });
  await systemctl('kill', '--signal=CONT', redis);
  await waitFor('the previous release', isReplaced, { timeoutMs: 90_000, everyMs: 1_000 });
  await waitForState(host, 'shop', 'healthy');
  const again = await deploy(host, app);
  expect(again.outcome, again.text).toBe('committed');
});

it('a host that is too small for two releases blocks only one that leaks', { timeout }, async () => {
  await deployGood(host, optionsOf({ first: fills(500) }));
  const leaks =
    'for (const kept = []; ; await new Promise((go) => setTimeout(go, 20))) kept.push(Buffer.alloc(2 ** 24, 1));';
  try {
    host.limitMemory(1_150);
    const twice = await deploy(
      host,
      writeApp(host, optionsOf({ first: `fs.writeFileSync('/proc/self/oom_score_adj', '1000'); ${fills(500)}` })),
    );
    expectFailure(twice, false, /out of memory while both releases ran.*overlap: false/);
    host.limitMemory(null);
    await deployGood(host, optionsOf());
    host.limitMemory(1_150);
    expectFailure(await deploy(host, writeApp(host, optionsOf({ first: leaks }))), true, /SIGKILL|out of memory/);
  } finally {
    host.limitMemory(null);
  }
});
