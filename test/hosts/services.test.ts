/** Services on a cluster of one host. The tests share the host, each one can run alone, and the last one purges it. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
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
  isOnTrial,
  listServices,
  openGate,
  type Result,
  recoverAfterFailures,
  unitOf,
  waitForAnswer,
  waitForResult,
  waitForStart,
  waitForState,
  writeApp,
} from './support/services.ts';

const { hosts, at } = useHosts(1, { diskMiB: 900, also: ['python3-venv'] });
recoverAfterFailures(hosts);

let host: Host;
beforeAll(() => {
  host = at(0);
});

const unit = unitOf('shop');
const crashes = "await import('pg');";
/** A short deadline, for a trial that uses it up. */
const ready = `${10 * patience}s`;

const pidOf = (name: string): Promise<string> => property(host, unitOf(name), 'MainPID');
const logOf = (...words: string[]): Promise<string> => host.ok(['claudecluster', 'logs', ...words]);

/** Returns the version of shop that serves now, and deploys one if there is none. */
async function servingShop(): Promise<App> {
  const [name, version = ''] = (await answerOf(host)).split(' ');
  return name === 'shop' ? { name, version, dir: '' } : deployGood(host);
}

async function expectRollback(result: Result, before: App, blocked: boolean, reason: RegExp): Promise<void> {
  const failure = { nodeId: 'host1', seen: expect.stringMatching(reason) };
  expect(result, result.text).toMatchObject({ code: 4, outcome: 'rolled-back', blocked, failure });
  await waitForAnswer(host, before);
  expect(isOnTrial(host, 'shop')).toBe(false);
}

/** Deploys a version of shop that must be rolled back and blocked. Returns its last lines. */
async function deployBad(options: AppOptions, reason: RegExp): Promise<string> {
  const before = await servingShop();
  const result = await deploy(host, writeApp(host, options));
  await expectRollback(result, before, true, reason);
  return result.failure?.evidence.join('\n') ?? '';
}

/** Returns when a gated version of shop runs on trial. */
async function startTrial(manifest = { ready }): Promise<{ before: App; app: App }> {
  const before = await servingShop();
  const app = writeApp(host, { gated: true, manifest });
  await host.ok(['claudecluster', ...deployWords(app), '--yes', '--detach']);
  await waitForStart(hosts, app);
  return { before, app };
}

describe('a good release', () => {
  it("runs on the package's Node.js if the host has none", async () => {
    expect((await host.run(['sh', '-c', 'command -v node'])).stdout).toBe('');
    const app = writeApp(host);
    const { code, stdout, stderr } = await host.run(['env', '-C', app.dir, 'claudecluster', 'deploy', '--yes']);
    expect(code, stdout + stderr).toBe(0);
    expect(stdout).toContain(`shop ${app.version} runs on host1.`);
    expect(await answerOf(host)).toBe(greetingOf(app));
    expect(await waitForState(host, 'shop', 'healthy')).toMatchObject({
      release: { version: app.version },
      nodes: [{ nodeId: 'host1', healthy: true, url: `http://${host.address}:3000` }],
    });
  });

  it('is refused until the environment file has its required variable, which no root process gets', async () => {
    const first = "console.log('settings:', process.env.DATABASE, process.env.COLOUR, process.env.SIZE);";
    const app = writeApp(host, { first, manifest: { requires: ['DATABASE'], env: { COLOUR: 'red', SIZE: 'small' } } });
    const file = '/etc/claudecluster/services/shop.env';
    const refused = await deploy(host, app);
    expect([refused.code, refused.outcome], refused.text).toEqual([3, 'refused']);
    expect(refused.text).toContain(`add DATABASE to ${file} on host1`);

    writeFileSync(join(host.root, file), '# Production\nDATABASE="orders of $today"\nCOLOUR=blue\n', { mode: 0o600 });
    expectCommitted(await deploy(host, app));
    expect(await logOf('shop')).toContain(`host1 ${app.version} | settings: orders of $today blue small`);
    const holders = await host.run(['sh', '-c', 'grep -ls "DATABASE=orders" /proc/[0-9]*/environ']);
    expect(holders.stdout.trim()).toBe(`/proc/${await pidOf('shop')}/environ`);
    // Root's hooks run in this unit and would inherit its variables.
    expect(await host.ok(['systemctl', 'show', unit])).not.toMatch(/^Environment(Files)?=./m);
  });

  it('is checked by its own command, which rejects a later release', async () => {
    await deployGood(host, { example: 'shell' });
    const exec = ['sh', '-c', 'id -un; exit 7'];
    const result = await deploy(host, writeApp(host, { example: 'shell', manifest: { ready, health: { exec } } }));
    const failure = { seen: expect.stringContaining('exit code 7') };
    expect(result, result.text).toMatchObject({ outcome: 'rolled-back', blocked: true, failure });
    const log = await logOf('load-report');
    expect(log).toContain('health check: ccs-load-report');
    expect(log).toMatch(/\| load \d/);
    await waitForState(host, 'load-report', 'healthy');
    expectCommitted(await change(host, 'services', 'remove', 'load-report'));
  });

  it('runs in its Python virtual environment, and keeps its state across releases', async () => {
    const app = writeApp(host, { example: 'python', manifest: { run: '.venv/bin/serve' } });
    const python = `${app.dir}/.venv/bin/python`;
    await host.ok(['python3', '-m', 'venv', '--without-pip', `${app.dir}/.venv`]);
    // Hosts have no package index, so install the module and its script as pip does.
    const site = await host.ok([python, '-c', 'import site; print(site.getsitepackages()[0])']);
    await host.ok(['mv', `${app.dir}/server.py`, site.trim()]);
    writeFileSync(join(host.root, app.dir, '.venv/bin/serve'), `#!${python}\nimport server\n`, { mode: 0o755 });
    expectCommitted(await deploy(host, app));
    // The first deployment has requested the page once.
    expect(await answerOf(host, 8000)).toBe('visit 2');

    await deployGood(host, { example: 'python' });
    expect(await answerOf(host, 8000)).toBe('visit 3');
    expectCommitted(await change(host, 'services', 'remove', 'visits'));
    expect([await answerOf(host, 8000), readFileSync(dataOf(host, 'visits', 'visits'), 'utf8')]).toEqual(['', '3']);
  });

  it('gets its limits, and is killed after its stop time if it ignores SIGTERM', async () => {
    const before = await servingShop();
    const first = "process.on('SIGTERM', () => console.log('ignoring SIGTERM')); process.on = () => {};";
    const limits = { memory: '256M', cpu: '150%', tasks: 64, openFiles: 512 };
    const app = await deployGood(host, { first, manifest: { stop: '3s', limits } });
    const names = ['MemoryMax', 'CPUQuotaPerSecUSec', 'TasksMax', 'TimeoutStopUSec'];
    const settings = (): Promise<string[]> => Promise.all(names.map((name) => property(host, unit, name)));
    expect(await settings()).toEqual([String(256 << 20), '1.500000s', '64', '3s']);
    expect(await host.ok(['cat', `/proc/${await pidOf('shop')}/limits`])).toMatch(/open files +512 +512/);

    expectCommitted(await change(host, 'rollback', 'shop'));
    expect(await answerOf(host)).toBe(greetingOf(before));
    expect(await logOf('shop')).toContain(`${app.version} | ignoring SIGTERM`);
    expect(await settings()).toEqual(['infinity', 'infinity', '1024', '30s']);
  });

  it('has a log that `logs -f` follows across a deployment', async () => {
    const before = await servingShop();
    const follow = [
      '--setenv=HOME=/root',
      '-pStandardOutput=file:/root/followed',
      'claudecluster',
      'logs',
      'shop',
      '-f',
    ];
    await host.ok(['systemd-run', '--unit=follow', ...follow]);
    onTestFinished(async () => void (await host.run(['systemctl', 'stop', 'follow'])));
    const count = ({ version }: App): number =>
      readFileSync(join(host.root, 'root/followed'), 'utf8').split(`host1 ${version} | shop ${version} listens`)
        .length - 1;
    await waitFor('the earlier lines', () => count(before) > 0, { timeoutMs: 30_000 });
    const app = await deployGood(host);
    await waitFor('the line of the new release', () => count(app) > 0, { timeoutMs: 30_000 });
    expect(count(app)).toBe(1);
  });
});

describe('a release is rolled back and blocked', () => {
  it('if it crashes, and `logs` shows its last lines first', async () => {
    const before = await servingShop();
    const app = writeApp(host, { first: crashes });
    const result = await deploy(host, app);
    await expectRollback(result, before, true, /started 3 times, exit code 1/);
    expect(result.failure?.evidence.join('\n')).toContain("Cannot find package 'pg'");
    const log = await logOf('shop', '--release', app.version);
    expect(log).toMatch(new RegExp(`^host1 ${app.version} \\| .*'pg'.*Z host1 ${app.version} \\| .*'pg'`, 's'));
    expect(log).not.toContain('listens');
    expect(await deploy(host, app)).toMatchObject({ code: 3, text: expect.stringContaining('--again') });
  });

  it('if it is the first one and crashes, which leaves nothing running', async () => {
    const manifest = { name: 'fresh', port: 3002 };
    const result = await deploy(host, writeApp(host, { first: crashes, manifest }));
    expect(result, result.text).toMatchObject({
      code: 4,
      outcome: 'failed',
      blocked: true,
      nodes: [{ after: null }],
    });
    const isIdle = async (): Promise<boolean> => (await property(host, unitOf('fresh'), 'ActiveState')) === 'inactive';
    await waitFor('its unit to be inactive', isIdle, { timeoutMs: 20_000, everyMs: 500 });
    const fixed = await deployGood(host, { manifest });
    expect(await answerOf(host, 3002)).toBe(greetingOf(fixed));
  });

  it('if it hangs', async () => {
    const first = 'createServer(() => {}).listen(process.env.PORT); await new Promise(() => {});';
    await deployBad({ first, manifest: { ready } }, /did not become healthy/);
  });

  it('if it forks into the background, and its children are ended', async () => {
    await deployBad({ manifest: { run: 'setsid --fork node server.js forked' } }, /exit code 0|background/);
    expect((await host.run(['pgrep', '--list-full', '--full', 'server.js forked'])).stdout).toBe('');
  });

  it('if it writes into its own release, which is read-only', async () => {
    expect(await deployBad({ first: "fs.writeFileSync('cache', '');" }, /exit code 1/)).toContain('EROFS');
  });

  it('if it uses all memory', async ({ annotate }) => {
    await servingShop();
    // On a machine with cgroup v1, a host's systemd has no memory controller. Then the whole host runs out of memory.
    const isEnforced = /^\d+$/.test(await property(host, unit, 'MemoryCurrent'));
    await annotate(isEnforced ? 'systemd enforces the limit' : "systemd cannot enforce the limit; using the host's");
    if (!isEnforced) {
      host.limitMemory(1_000);
      onTestFinished(() => host.limitMemory(null));
    }
    const first = 'globalThis.held = Array.from({ length: 60 }, () => Buffer.alloc(20 << 20, 1));';
    await deployBad({ first, manifest: { ready: '3m', limits: { memory: '128M' } } }, /SIGKILL|memory/);
  });

  it("if it crashes into an operator's start limit", async () => {
    await servingShop();
    const file = join(host.root, `etc/systemd/system/${unit}.d/start-limit.conf`);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, '[Unit]\nStartLimitIntervalSec=1h\nStartLimitBurst=1\n');
    onTestFinished(async () => {
      rmSync(file);
      await host.ok(['systemctl', 'daemon-reload']);
    });
    await host.ok(['systemctl', 'daemon-reload']);
    await deployBad({ first: crashes }, /started 3 times, exit code 1/);
    expect(await host.ok(['journalctl', '--no-pager', '-u', unit])).toContain('repeated too quickly');
  });
});

describe('a release is rolled back but not blocked', () => {
  it('if another process answers on its port', async () => {
    const before = await servingShop();
    const server = "http.createServer((_, response) => response.end('other')).listen(3003)";
    await host.ok(['systemd-run', '--unit=other', '/usr/lib/claudecluster/node', '-e', server]);
    onTestFinished(async () => void (await host.run(['systemctl', 'stop', 'other'])));
    await waitFor('the other process', async () => (await answerOf(host, 3003)) === 'other', { timeoutMs: 20_000 });
    const result = await deploy(host, writeApp(host, { manifest: { port: 3003 } }));
    await expectRollback(result, before, false, /another process listens on port 3003/);
  });

  it('if the daemon is stopped for the whole trial', async () => {
    const { before, app } = await startTrial();
    await host.ok(['systemctl', 'stop', 'claudecluster']);
    openGate(host, app);
    await waitForAnswer(host, before);
    expect(await property(host, 'claudecluster', 'ActiveState')).toBe('inactive');
    await host.ok(['systemctl', 'start', 'claudecluster']);
    await expectRollback(await waitForResult(host, 'shop'), before, false, /daemon/);
    expectCommitted(await deploy(host, app));
  });

  it('if the host reboots during the trial', async () => {
    const { before } = await startTrial();
    await host.reboot();
    await expectRollback(await waitForResult(host, 'shop'), before, false, /rebooted/);
  });

  it('if the host loses power during the trial', async () => {
    const { before } = await startTrial();
    await host.cutPower();
    await host.boot();
    await expectRollback(await waitForResult(host, 'shop'), before, false, /rebooted/);
  });

  it('if it is stopped by hand during the trial', async () => {
    const { before } = await startTrial();
    await host.ok(['systemctl', 'stop', unit]);
    await expectRollback(await waitForResult(host, 'shop'), before, false, /by hand/);
  });

  it('if a stop by hand fails its checks long before its process ends', async () => {
    const before = await servingShop();
    const last =
      "process.removeAllListeners('SIGTERM').on('SIGTERM', () => { server.close(); setInterval(() => {}, 1000); });";
    const app = writeApp(host, { last, manifest: { soak: '60s', stop: '15s' } });
    await host.ok(['claudecluster', ...deployWords(app), '--yes', '--detach']);
    await waitForAnswer(host, app);
    await waitForState(host, 'shop', 'healthy');
    await host.run(['systemctl', 'stop', '--no-block', unit]);
    await expectRollback(await waitForResult(host, 'shop'), before, false, /by hand/);
  });

  it('if the disk fills up during the trial', async () => {
    const { before } = await startTrial();
    try {
      const filled = await host.run(['dd', 'if=/dev/zero', 'of=/var/lib/claudecluster/filler', 'bs=4M']);
      expect(filled.stderr).toContain('No space left');
      await waitForAnswer(host, before);
    } finally {
      rmSync(state(host, 'filler'));
    }
    await expectRollback(await waitForResult(host, 'shop'), before, false, /disk is full/);
  });
});

describe('an operator', () => {
  it('restarts a release by hand during its trial, and it is still committed', async () => {
    const { app } = await startTrial({ ready: '3m' });
    // As many crashes would end the trial.
    for (const start of [2, 3, 4]) {
      await host.ok(['systemctl', 'restart', unit]);
      await waitForStart(hosts, app, start);
    }
    openGate(host, app);
    expectCommitted(await waitForResult(host, 'shop'));
    expect(await answerOf(host)).toBe(greetingOf(app));
  });

  it('stops a service by hand, and `start` brings it back', async () => {
    const before = await servingShop();
    await host.ok(['systemctl', 'stop', unit]);
    expect((await waitForState(host, 'shop', 'stopped')).nodes[0]?.reason).toContain('by hand');
    expectCommitted(await change(host, 'start', 'shop'));
    expect(await answerOf(host)).toBe(greetingOf(before));
  });

  it('stops a service with `stop`, and it stays stopped across a reboot', async () => {
    const before = await servingShop();
    expectCommitted(await change(host, 'stop', 'shop'));
    await host.reboot();
    await waitUntilHealthy(host, 1);
    await waitForState(host, 'shop', 'stopped');
    expect([await answerOf(host), await pidOf('shop')]).toEqual(['', '0']);
    expectCommitted(await change(host, 'start', 'shop'));
    expect(await answerOf(host)).toBe(greetingOf(before));
  });

  it('cannot leave or remove the package while services run, and a purge keeps their data', async () => {
    const before = await servingShop();
    writeFileSync(dataOf(host, 'shop', 'orders'), 'three books');
    const apt = (verb: string): string[] => ['apt-get', verb, '-y', 'claudecluster'];
    for (const argv of [['claudecluster', 'leave', '--yes'], apt('remove'), apt('purge')]) {
      const { code, stdout, stderr } = await host.run(argv);
      expect(stdout + stderr).toMatch(/shop.*claudecluster services remove/s);
      expect(code).not.toBe(0);
    }
    expect(await answerOf(host)).toBe(greetingOf(before));

    expectCommitted(await change(host, 'services', 'remove', 'shop'));
    for (const { name } of await listServices(host)) await host.ok(['systemctl', 'stop', unitOf(name)]);
    await host.ok(apt('remove'));
    expect(await host.ok(['systemctl', 'list-units', '--no-legend', '--state=active', 'claudecluster*'])).toBe('');
    expect(await host.ok(apt('purge'))).toContain('kept the data of service shop');
    expect(existsSync(state(host, 'services'))).toBe(false);
    expect(readFileSync(dataOf(host, 'shop', 'orders'), 'utf8')).toBe('three books');
  });
});
