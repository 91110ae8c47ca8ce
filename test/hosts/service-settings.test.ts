/** Held ports, data, secrets, jobs and readiness on one host. The tests share it, and each one can run alone. */
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { readinessPort, readinessSetting } from './support/balancers.ts';
import { property, state, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import {
  type App,
  type AppOptions,
  answerOf,
  change,
  dataOf,
  deploy,
  deployGood,
  deployWords,
  expectCommitted,
  greetingOf,
  openGate,
  recoverAfterFailures,
  setSecret,
  unitOf,
  waitForAnswer,
  waitForResult,
  waitForStart,
  waitForState,
  writeApp,
} from './support/services.ts';

const { hosts, at } = useHosts(1, { defaults: readinessSetting });
recoverAfterFailures(hosts);

const token = 'correct-horse "battery" $staple\nsecond-line';
/** It records each start in a data directory, and crashes if it rejects its secret. */
const shop = (manifest = {}): AppOptions => ({
  first: `if (process.env.TOKEN === 'rejected') process.exit(3);
    fs.appendFileSync('var/uploads/starts', '.');
    console.log('key:', process.env.PRINTED);`,
  manifest: { socket: true, data: ['var/uploads'], requires: ['TOKEN'], settle: '0s', ...manifest },
});

let host: Host;
beforeAll(async () => {
  host = at(0);
  expectCommitted(await setSecret(host, 'shop', 'TOKEN', token));
});

const unit = unitOf('shop');
const uploads = (file: string): string => dataOf(host, 'shop', `.claudecluster-data/var/uploads/${file}`);
const until = (what: string, check: () => unknown) =>
  waitFor(what, async () => Boolean(await check()), { timeoutMs: 60_000, everyMs: 300 });
const begin = (app: App): Promise<string> => host.ok(['claudecluster', ...deployWords(app), '--yes', '--detach']);

async function variablesOfShop(): Promise<string[]> {
  return (await host.ok(['cat', `/proc/${await property(host, unit, 'MainPID')}/environ`])).split('\0');
}

/** The inode of the listening socket, or '' if the port is closed. */
async function socketOn(port: number): Promise<string> {
  return /ino:(\d+)/.exec(await host.ok(['ss', '-Hltne', `sport = :${port}`]))?.[1] ?? '';
}

function waitForReadiness(status: number): Promise<unknown> {
  const url = `http://${host.address}:${readinessPort}/ready/shop`;
  const ask = ['curl', '--silent', '--output', '/dev/null', '--write-out', '%{http_code}', url];
  return until(`readiness ${status}`, async () => Number((await host.run(ask)).stdout) === status);
}

/** The daemon also stays away after a reboot, until the test has ended. */
async function disableDaemon(): Promise<void> {
  await host.ok(['systemctl', 'disable', '--now', 'claudecluster']);
  onTestFinished(async () => {
    await host.ok(['systemctl', 'enable', '--now', 'claudecluster']);
    await waitUntilHealthy(host, 1);
  });
}

describe('a held port', () => {
  it('keeps a waiting request through three crashes and the rollback', async () => {
    const before = await deployGood(host, shop());
    const socket = await socketOn(3000);
    const app = writeApp(host, { ...shop(), gated: true, last: 'process.exit(1);' });
    await begin(app);
    await waitForStart(hosts, app);
    const answer = host.run(['curl', '--silent', `http://${host.address}:3000/`]);
    await until('the request to wait', () =>
      host.ok(['ss', '-Htn', 'state', 'established', 'dst', `${host.address}:3000`]),
    );
    openGate(host, app);
    const result = await waitForResult(host, 'shop');
    expect(result, result.text).toMatchObject({ outcome: 'rolled-back', blocked: true });
    expect(readFileSync(dataOf(host, 'shop', `starts-${app.version}`), 'utf8')).toBe('...');
    expect([(await answer).stdout.trim(), await socketOn(3000)]).toEqual([greetingOf(before), socket]);
  });

  it('follows `socket` and `port` through deployments and a rollback, while the data stays', async () => {
    await deployGood(host, shop());
    writeFileSync(uploads('starts'), '');
    await waitForAnswer(host, await deployGood(host, shop({ socket: false })));
    expect(await variablesOfShop()).not.toContain('LISTEN_FDS=1');
    expectCommitted(await change(host, 'rollback', 'shop'));
    expect(await variablesOfShop()).toContain('LISTEN_FDS=1');
    const moved = await deployGood(host, shop({ port: 80 }));
    expect([await answerOf(host, 80), await socketOn(3000)]).toEqual([greetingOf(moved), '']);
    expect(readFileSync(uploads('starts'), 'utf8')).toBe('...');
  });

  it('closes while the service is stopped, so that no connection starts it', async () => {
    const app = await deployGood(host, shop());
    for (const stop of [
      ['systemctl', 'stop', unit],
      ['claudecluster', 'stop', 'shop', '--yes'],
    ]) {
      await host.ok(stop);
      await until('the port to close', async () => (await socketOn(3000)) === '');
      await waitForState(host, 'shop', 'stopped');
      await waitForReadiness(503);
      expectCommitted(await change(host, 'start', 'shop'));
      expect(await answerOf(host)).toBe(greetingOf(app));
    }
  });

  it('is not confused with the port of another root program', async () => {
    const before = await deployGood(host, shop());
    const server = "http.createServer((_, response) => response.end('other')).listen(3005)";
    await host.ok(['systemd-run', '--unit=other', '/usr/lib/claudecluster/node', '-e', server]);
    onTestFinished(async () => void (await host.ok(['systemctl', 'stop', 'other'])));
    await until('the other program', () => socketOn(3005));
    const result = await deploy(host, writeApp(host, shop({ port: 3005 })));
    expect(result, result.text).toMatchObject({ outcome: 'rolled-back', blocked: false });
    expect(result.failure?.seen).toContain('3005');
    await waitForAnswer(host, before);
  });
});

describe('a secret', () => {
  it('reaches a check command, is masked in the log, and is rolled back if the service rejects it', async () => {
    const exec = ['sh', '-c', 'test -n "$$TOKEN" && curl --silent "127.0.0.1:$PORT"'];
    const app = await deployGood(host, shop({ socket: false, health: { exec } }));
    expectCommitted(await setSecret(host, 'shop', 'PRINTED', 'by-accident'));
    expect(await host.ok(['claudecluster', 'logs', 'shop'])).toContain('key: ***');
    const result = await setSecret(host, 'shop', 'TOKEN', 'rejected');
    expect(result, result.text).toMatchObject({ code: 4, outcome: 'rolled-back', blocked: false });
    await waitForAnswer(host, app);
    expect(await variablesOfShop()).toContain(`TOKEN=${token}`);
  });

  it('and the host key cannot be read by another release, its job or the daemon', async () => {
    await deployGood(host, shop());
    const hidden = [
      '/var/lib/claudecluster/secrets/host.key',
      '/run/claudecluster-secrets/services/shop/service',
      '/run/claudecluster-secrets/masks/shop',
      `/run/credentials/${unit}/secrets`,
      `/proc/${await property(host, unit, 'MainPID')}/environ`,
      uploads('starts').slice(host.root.length),
    ];
    await host.ok(['ls', ...hidden]);
    const list = 'for file in "$@"; do if head -c1 "$file" >/dev/null 2>&1; then echo "$file"; fi; done';
    const probe = (script: string): string[] => ['sh', '-c', script, 'sh', '/etc/hostname', ...hidden];
    const record = `${list} >> "$STATE_DIRECTORY/readable"`;
    const commands = { releaseCommand: probe(record), run: probe(`${record}; exec node server.js`) };
    await deployGood(host, { manifest: { name: 'cart', port: 3001, ...commands } });
    expect(readFileSync(dataOf(host, 'cart', 'readable'), 'utf8')).toBe('/etc/hostname\n'.repeat(2));
    expect(await host.ok(['runuser', '-u', 'claudecluster', '--', ...probe(list)])).toBe('/etc/hostname\n');
  });
});

describe('a job', () => {
  const job = 'claudecluster-job@shop.service';

  /** The job waits for the file `go`, and exits with 0 even if it is stopped. */
  async function startJob(): Promise<void> {
    for (const file of ['go', 'began']) rmSync(uploads(file), { force: true });
    const script = 'trap "exit 0" TERM; cd var/uploads; echo once >> began; until [ -e go ]; do sleep 0.2; done';
    await begin(writeApp(host, shop({ releaseCommand: ['sh', '-c', script] })));
    await until('the job to start', () => existsSync(uploads('began')));
  }

  it('that ends without the daemon keeps its result across a power cut', async () => {
    await startJob();
    await host.ok(['systemctl', 'stop', 'claudecluster']);
    expect((await host.run(['systemctl', 'restart', job])).code).not.toBe(0);
    writeFileSync(uploads('go'), '');
    await until('the result to be recorded', async () => (await property(host, job, 'ActiveState')) === 'inactive');
    await host.cutPower();
    await host.boot();
    expectCommitted(await waitForResult(host, 'shop'));
    expect(readFileSync(uploads('began'), 'utf8')).toBe('once\n');
  });

  it('fails if it is aborted, and has an unknown result if it is stopped by hand', async () => {
    await startJob();
    await host.ok(['claudecluster', 'updates', 'abort', '--service', 'shop']);
    expect((await waitForResult(host, 'shop')).jobs?.releaseCommand?.state).toBe('failed');
    await startJob();
    await host.ok(['systemctl', 'stop', job]);
    expect(await waitForResult(host, 'shop')).toMatchObject({
      code: 5,
      jobs: { releaseCommand: { state: 'unknown' } },
    });
    expectCommitted(await change(host, 'services', 'answer', 'shop', 'done'));
  });
});

it('a service has its port, data, secret and readiness without the daemon, also after a reboot', async () => {
  const releaseCommand = ['sh', '-c', 'id -un > var/uploads/migrated; echo "token: $$TOKEN"'];
  const app = writeApp(host, shop({ releaseCommand }));
  const result = await deploy(host, app);
  expectCommitted(result);
  expect(result.jobs?.releaseCommand).toMatchObject({ state: 'succeeded', lines: ['token: ***', '***'] });
  await disableDaemon();
  await waitForReadiness(200);
  await host.reboot();
  await waitForAnswer(host, app);
  await waitForReadiness(200);
  const pid = await property(host, unit, 'MainPID');
  expect(await variablesOfShop()).toEqual(expect.arrayContaining([`TOKEN=${token}`, `LISTEN_PID=${pid}`]));
  expect(await host.ok(['cat', '/var/lib/claudecluster/services/shop/dist/var/uploads/migrated'])).toBe('ccs-shop\n');
  const found = await host.run([
    'grep',
    '-rl',
    'correct-horse',
    '/etc/claudecluster',
    '/var/lib/claudecluster',
    '/var/lib/private',
    '/var/log',
  ]);
  expect([found.code, found.stdout]).toEqual([1, '']);
  await host.ok(['systemctl', 'stop', unit]);
  await waitForReadiness(503);
});

it('`services remove` lists and deletes the data directories, unless it is told to keep them', async () => {
  const first = "fs.mkdirSync('files/locked/inner', { recursive: true }); fs.chmodSync('files/locked', 0o500);";
  const wiki = { first, manifest: { name: 'wiki', port: 3002, socket: true, data: ['files'] } };
  const [files, other] = [dataOf(host, 'wiki', '.claudecluster-data/files'), dataOf(host, 'wiki', 'other')];
  // The hosts delete their files after the deployment has ended. The daemon's inbox goes last.
  const deleted = () => until('the files to be deleted', () => !existsSync(state(host, 'node/services/wiki')));
  await deployGood(host, wiki);
  expectCommitted(await change(host, 'services', 'remove', 'wiki', '--keep-data'));
  await deleted();
  expect(existsSync(join(files, 'locked'))).toBe(true);

  expectCommitted(await setSecret(host, 'wiki', 'TOKEN', 'of-the-wiki'));
  await deployGood(host, wiki);
  mkdirSync(join(other, 'kept'), { recursive: true });
  symlinkSync('../../other', join(files, 'link'));
  const { code, stdout, stderr } = await host.run(['claudecluster', 'services', 'remove', 'wiki', '--yes']);
  expect(stdout + stderr).toContain(files.slice(host.root.length));
  await deleted();
  expect([code, existsSync(files), existsSync(join(other, 'kept')), await socketOn(3002)]).toEqual([
    0,
    false,
    true,
    '',
  ]);
  expect(await host.ok(['find', '/run/claudecluster-secrets', '-name', 'wiki'])).toBe('');
});

it.each([
  'ready',
  'job@shop',
  'remove-data@shop',
  'remove-copies@shop',
  'unmap@shop',
  'query-baseline@shop',
  'verify@shop',
  'sweep',
  'log-signs@x',
])('claudecluster-%s has a strict sandbox', async (name) => {
  const printed = await host.ok(['systemd-analyze', 'security', '--no-pager', `claudecluster-${name}.service`]);
  expect(Number(/Overall exposure level for \S+: ([\d.]+)/.exec(printed)?.[1])).toBeLessThanOrEqual(2);
});
