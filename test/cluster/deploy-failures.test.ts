/** The ways in which an application can fail, on one shared node. Each case also runs alone. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, rmSync, statfsSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { LogLine } from '../../src/services/messages.ts';
import {
  type Application,
  application,
  type Client,
  clientOf,
  deployArgs,
  type Example,
  get,
  instanceProcesses,
  type Variant,
} from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { patience } from '../support/patience.ts';
import { alive } from '../support/processes.ts';

let cluster: DevCluster;
let client: Client;
let minor = 0;
const goodVersions = new Map<Example, Application>();

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
});
afterAll(() => cluster?.stop());

const onNode = (...path: string[]): string => join(cluster.dir, 'n1', ...path);
/** For a release that never becomes healthy. It still has the time to start. */
const missesReady = { ready: `${8 * patience}s`, stop: '500ms' };
/** For a release that fails after it was healthy. The failure ends the soak. */
const failsInSoak = { soak: '2m' };

/** Deploys the unchanged example at first use. */
async function goodVersion(example: Example): Promise<Application> {
  const app = goodVersions.get(example) ?? application(example, '1.0.0');
  if (!goodVersions.has(example)) await client.deploy(app);
  goodVersions.set(example, app);
  return app;
}

/** Expects the node to roll the variant back for this reason, to end its processes, and to block it. */
async function expectRollback(example: Example, variant: Variant, reason: RegExp): Promise<Application> {
  const good = await goodVersion(example);
  minor += 1;
  const bad = application(example, `2.${minor}.0`, variant);
  const { stdout } = await client.run(deployArgs(bad), 4);
  expect(stdout).toMatch(reason);
  expect(stdout).toContain('rolled back to 1.0.0');
  expect(stdout).toContain(`${bad.version} is blocked.`);
  const { nodes, deployment, releases } = await client.show(good.name);
  expect(deployment?.outcome).toBe('rolled-back');
  expect(nodes).toMatchObject([{ release: { version: '1.0.0' } }]);
  const release = releases.find(({ version }) => version === bad.version);
  expect(instanceProcesses(cluster, 'n1', good.name, release?.buildHash)).toEqual([]);
  for (const url of await client.runsOn(good, ['n1'])) expect(await get(`${url}/healthz`)).toBe('ok');
  return bad;
}

describe('a good version', () => {
  it('in Python keeps its state directory through a crashing version', async () => {
    const [url = ''] = await client.runsOn(await goodVersion('python'), ['n1']);
    // The first deployment has requested the page once.
    expect(await get(url)).toBe('visit 2');
    await expectRollback('python', { before: 'import no_such_driver' }, /3 times, exit code 1: .*no_such_driver/);
    expect(await get(url)).toBe('visit 3');
  });

  it('as a shell script passes its exec check and has no URL', async () => {
    expect(await client.runsOn(await goodVersion('shell'), ['n1'])).toEqual([]);
    expect(readFileSync(onNode('service-state/load-report/load'), 'utf8')).toMatch(/^load \d/);
  });

  it('that ignores SIGTERM is killed after `stop`, and the next version is deployed', async () => {
    const manifest = { name: 'stubborn', stop: '2s' };
    const after = "process.removeAllListeners('SIGTERM').on('SIGTERM', () => console.log('ignoring SIGTERM'));";
    await client.deploy(application('node', '1.0.0', { manifest, after }));
    const pids = instanceProcesses(cluster, 'n1', 'stubborn').map(({ pid }) => pid);
    // The next version ignores it too, so `dev down` has to kill that one.
    const { updateMs } = await client.deploy(application('node', '2.0.0', { manifest, after }));
    expect(updateMs).toBeGreaterThan(2000);
    expect(pids.map(alive)).toEqual([false]);
    expect((await client.run(['logs', 'stubborn'])).stdout).toContain('n1 1.0.0 | ignoring SIGTERM');
  });

  it('that prints a megabyte is deployed, and `logs` returns every line', async () => {
    const before = "for number in range(1024): print(str(number).ljust(1024, '.'))";
    await client.deploy(application('python', '1.0.0', { manifest: { name: 'chatty' }, before }));
    const lines = (await client.run(['logs', 'chatty', '-n', '2000', '--json'])).json as LogLine[];
    const numbers = lines.filter(({ text }) => text.length === 1024).map(({ text }) => Number.parseInt(text, 10));
    expect(numbers.length).toBe(1024);
    expect(numbers).toEqual([...Array(1024).keys()]);
  });
});

describe('a version rolls back and is blocked', () => {
  it('if its shell script crashes', async () => {
    await expectRollback('shell', { before: 'echo "no database" >&2; exit 7' }, /3 times, exit code 7: no database/);
  });

  it('if it hangs with its port open', async () => {
    const after = "server.on('listening', () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0));";
    await expectRollback('node', { manifest: missesReady, after }, /did not become healthy within .*no response/);
  });

  it('if its shell script hangs', async () => {
    await expectRollback(
      'shell',
      { manifest: missesReady, before: 'sleep 600' },
      /did not become healthy .*exit code 1/,
    );
  });

  it('if it is healthy, then dead', async () => {
    const after = "let checks = 0; server.on('request', () => { if (++checks > 6) throw new Error('pool closed'); });";
    await expectRollback('node', { manifest: failsInSoak, after }, /was healthy, then .*pool closed/);
  });

  it('if it never listens', async () => {
    const before = 'import time; time.sleep(600)';
    await expectRollback('python', { manifest: missesReady, before }, /last: nothing listens on port \d+\)/);
  });

  it('if it listens on the wrong port', async () => {
    const before = "process.env.PORT = '0';";
    await expectRollback('node', { manifest: missesReady, before }, /nothing listens on port \d+; shop listens on \d+/);
  });

  it('if it forks into the background', async () => {
    await expectRollback('shell', { before: 'setsid sleep 600 & exit 0' }, /must stay in the foreground/);
  });

  it('if it writes into its own release', async () => {
    const before = 'chmod u+w . && echo cached >cache';
    await expectRollback('shell', { before }, /wrote into its own release.*STATE_DIRECTORY/);
  });

  it('if it uses all the memory that `limits` allows', async () => {
    const variant = { manifest: { ...failsInSoak, limits: { memory: '48M' } }, before: "hoard = b'x' * (96 << 20)" };
    await expectRollback('python', variant, /out of memory \(limit 48 MiB\)/);
  });

  it('if it crashes after a megabyte of log, and `logs` shows its last lines first', async () => {
    const before = "print('x' * (1 << 20)); print('Error: \\x1b[2Jno licence'); raise SystemExit(1)";
    const { name, version } = await expectRollback('python', { before }, /exit code 1: .*no licence/);
    const { json } = await client.run(['logs', name, '--release', version, '-n', '1', '--json']);
    const lines = expect.arrayContaining([expect.stringContaining('no licence')]);
    expect(json).toMatchObject([{ failure: { nodeId: 'n1', lines } }, { nodeId: 'n1', version }]);
    expect(JSON.stringify(json).length).toBeLessThan(20_000);
    expect((await client.run(['logs', name, '-n', '3'])).stdout).not.toContain('\x1b');
  });
});

it('a first version that crashes is stopped, and the next one is deployed', async () => {
  const manifest = { name: 'newcomer' };
  const report = await client.deploy(application('shell', '1.0.0', { manifest, before: 'exit 1' }), 4);
  expect(report).toMatchObject({ outcome: 'failed', blocked: true, nodes: [{ before: null, after: null }] });
  expect((await client.show('newcomer')).release).toBeNull();
  expect(instanceProcesses(cluster, 'n1', 'newcomer')).toEqual([]);
  await client.deploy(application('shell', '1.0.1', { manifest }));
});

describe('a version is not blocked', () => {
  it('if another process answers on its port', async () => {
    const manifest = { name: 'displaced' };
    const first = application('node', '1.0.0', { manifest });
    await client.deploy(first);
    const [url = ''] = await client.runsOn(first, ['n1']);
    await client.run(['stop', 'displaced', '--yes']);
    const other = createServer((_request, response) => response.end('ok'));
    onTestFinished(() => void other.close());
    await once(other.listen(Number(new URL(url).port), '127.0.0.1'), 'listening');

    // The first one never binds the port, so only the other process could pass its check.
    const silent = { manifest: { ...manifest, ...missesReady }, before: 'import time; time.sleep(600)' };
    const next = application('node', '3.0.0', { manifest });
    for (const app of [application('python', '2.0.0', silent), next]) {
      const failure = { excused: true, seen: expect.stringContaining('another process listens on port') };
      expect(await client.deploy(app, 4)).toMatchObject({ outcome: 'rolled-back', blocked: false, failure });
    }
    await once(other.close(), 'close');
    await client.deploy(next);
    expect(await get(url)).toBe('displaced 3.0.0');
  });

  it('if a required variable is missing', async () => {
    const manifest = { name: 'needy', requires: ['GREETING'] };
    const app = application('shell', '1.0.0', { manifest, before: '[ "$GREETING" = "good day" ] || exit 1' });
    const file = onNode('services/needy.env');
    const next = `add GREETING to ${file} on n1, or run \`claudecluster secrets set needy GREETING\``;
    expect((await client.deploy(app, 3)).refusals).toMatchObject([{ next }]);
    writeFileSync(file, 'GREETING="good day"\n');
    await client.deploy(app);
  });

  it('if it fills the disk, and the rollback needs no free space', async () => {
    // The releases, the trial and the state directory share one small file system.
    const disk = onNode('services/hoarder');
    for (const dir of [disk, onNode('service-state')]) mkdirSync(dir, { recursive: true });
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=32m,mode=755', 'tmpfs', disk]);
    onTestFinished(() => void execFileSync('umount', ['-l', disk]));
    mkdirSync(join(disk, 'state'));
    symlinkSync(join(disk, 'state'), onNode('service-state/hoarder'));
    const manifest = { name: 'hoarder' };
    const good = application('node', '1.0.0', { manifest });
    await client.deploy(good);

    const before = 'head -c 33M /dev/zero >>"$STATE_DIRECTORY/hoard"; exit 1';
    const report = await client.deploy(application('shell', '2.0.0', { manifest, before }), 4);
    const failure = { excused: true, seen: 'the disk is full or not writable' };
    expect(report).toMatchObject({ outcome: 'rolled-back', blocked: false, failure });
    const [url = ''] = await client.runsOn(good, ['n1']);
    expect(await get(url)).toBe('hoarder 1.0.0');
    expect(statfsSync(disk).bavail).toBeLessThan(16);

    rmSync(join(disk, 'state/hoard'));
    await client.deploy(application('node', '3.0.0', { manifest }));
    await client.run(['stop', 'hoarder', '--yes']);
  });
});
