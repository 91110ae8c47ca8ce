/** Deployments on three voters and a worker. The cases share the cluster and `shop`, and each also runs alone. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { json as readJson } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import type { DeployReport } from '../../src/client/services/result.ts';
import type { LogLine } from '../../src/services/messages.ts';
import { createFaultInjector } from '../faults/support/fault-injector.ts';
import { waitForHealthyCluster } from '../faults/support/invariants.ts';
import {
  type Application,
  application,
  type Client,
  clientOf,
  deployArgs,
  eventually,
  get,
  instanceProcesses,
  type Variant,
} from '../support/applications.ts';
import { dist, jsonLines, spawnCli } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
import { freePorts } from '../support/ports.ts';
import { processesUsing } from '../support/processes.ts';
import { reconfigure } from '../support/reconfigure.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';
import { startAgent } from '../versions/support/agent.ts';

const hosts = ['n1', 'n2', 'n3', 'w1'];
const work = tempDir('rollout');
let cluster: DevCluster;
let client: Client;
let first: DeployReport;
let major = 0;

/** The next version of shop. */
function shop(variant?: Variant): Application {
  major += 1;
  return application('node', `${major}.0.0`, variant);
}

beforeAll(async () => {
  cluster = await startDevCluster({ workers: 1, startMs: 180_000 });
  client = clientOf(cluster);
  first = await client.deploy(shop());
}, 400_000);
afterAll(() => cluster?.stop());

const pidsOn = (nodeId: string): number[] => instanceProcesses(cluster, nodeId, 'shop').map(({ pid }) => pid);
const isOnTrial = (nodeId: string, name: string): boolean =>
  existsSync(join(cluster.dir, nodeId, 'services', name, 'trial.json'));
const currentShop = async () => ({ name: 'shop', version: (await client.show('shop')).release?.version ?? '' });
/** A file in shop's state directory, and an expression with which a variant of shop looks for it. */
const marker = (nodeId: string, name: string): string => join(cluster.dir, nodeId, 'service-state/shop', name);
const hasMarker = (name: string): string =>
  `process.getBuiltinModule('fs').existsSync(process.env.STATE_DIRECTORY + '/${name}')`;

async function expectAnswers(app: Pick<Application, 'name' | 'version'>, on = hosts): Promise<void> {
  const urls = await client.runsOn(app, on);
  expect(new Set(urls).size).toBe(on.length);
  for (const url of urls) expect(await get(url)).toBe(`${app.name} ${app.version}`);
}

describe('the first deployment', () => {
  it('reaches voters and workers, and `deploy` and `services` keep the JSON contract', async () => {
    const release = { version: '1.0.0', buildHash: first.target?.buildHash };
    expect(release.buildHash).toMatch(/^[0-9a-f]{64}$/);
    expect(first).toMatchObject({
      service: 'shop',
      outcome: 'committed',
      updateId: expect.stringMatching(/^d-shop-/),
      target: release,
      nodes: hosts.map((nodeId) => ({ nodeId, before: null, after: release })),
    });
    await expectAnswers({ name: 'shop', version: '1.0.0' });
    const nodes = hosts.map((nodeId) => ({ nodeId, healthy: true, url: expect.any(String), reason: '', release }));
    expect((await client.run(['services', '--json'])).json).toMatchObject([
      { services: [{ name: 'shop', release, nodes }] },
    ]);
  });

  it("has a report, and is not among claudecluster's own updates", async () => {
    const file = join(work, 'report.html');
    await client.run(['updates', 'report', '--service', 'shop', '--html', file]);
    for (const text of [first.updateId, '1.0.0', '<svg', ...hosts]) expect(readFileSync(file, 'utf8')).toContain(text);
    expect((await client.run(['updates', 'list', '--json'])).json).toEqual([[]]);
  });
});

describe('a deployment', () => {
  it('reverts when the second host fails, and its release is refused until --again', async () => {
    const before = await currentShop();
    const untouched = ['n3', 'w1'].map(pidsOn);
    writeFileSync(marker('n2', 'broken'), '');
    const app = shop({ before: `if (${hasMarker('broken')}) throw new Error('no database');` });
    const { stdout } = await client.run(deployArgs(app), 4);
    expect(stdout).toMatch(/n2 +failed: started 3 times, exit code 1: .*no database/);
    expect(stdout).toContain(`reverted to ${before.version}`);
    expect(stdout).toMatch(/n3, w1 +not touched, served throughout/);
    expect((await client.show('shop')).deployment?.outcome).toBe('reverted');
    await expectAnswers(before);
    expect(['n3', 'w1'].map(pidsOn)).toEqual(untouched);

    rmSync(marker('n2', 'broken'));
    const refusals = [{ next: expect.stringContaining('--again') }];
    expect(await client.deploy(app, 3)).toMatchObject({ service: 'shop', outcome: 'refused', refusals });
    await client.deploy(app, 0, ['--again']);
    await expectAnswers(app);
  });

  it('survives a leader that is killed during a trial', async () => {
    const before = (await waitForHealthyCluster(cluster)).cluster;
    const leader = before.leader ?? '';
    // The leader's own instance stays on trial until the leader is dead.
    writeFileSync(marker(leader, 'slow'), '');
    const wait = `while (${hasMarker('slow')}) await new Promise((done) => setTimeout(done, 100));`;
    const app = shop({ manifest: { ready: '3m' }, before: wait });
    const kill = async (): Promise<void> => {
      await eventually('the trial on the leader', () => isOnTrial(leader, 'shop'));
      createFaultInjector(cluster.nodes).kill(leader);
      rmSync(marker(leader, 'slow'));
    };
    await Promise.all([client.deploy(app), kill()]);
    expect((await waitForHealthyCluster(cluster)).cluster.epoch).toBeGreaterThan(before.epoch);
    await expectAnswers(app);
  });

  longer('leaves out an offline host, which catches up when it returns', async () => {
    const faults = createFaultInjector(cluster.nodes);
    onTestFinished(faults.mend);
    faults.powerOff('w1');
    await eventually('w1 to be offline', async () => (await client.show('shop')).nodes.at(-1)?.state === 'offline');
    const app = shop();
    expect((await client.run(deployArgs(app))).stdout).toContain('runs on 3 of 4 hosts');
    faults.powerOn('w1');
    await expectAnswers(app);
  });

  longer('with other `hosts` stops the old instance after the new one serves', async () => {
    const old = application('node', '1.0.0', { manifest: { name: 'mover', hosts: ['n1'] } });
    await client.deploy(old);
    const [url = ''] = await client.runsOn(old, ['n1']);
    const manifest = { name: 'mover', hosts: { role: 'worker' } };
    await client.deploy(application('node', '2.0.0', { manifest, before: 'process.exit(1);' }), 4);
    expect(await get(url)).toBe('mover 1.0.0');
    const moved = application('node', '3.0.0', { manifest });
    expect((await client.run(deployArgs(moved))).stdout).toMatch(/w1 +✓ healthy.*\nn1 +✓ stopped/);
    await expectAnswers(moved, ['w1']);
    expect(instanceProcesses(cluster, 'n1', 'mover')).toEqual([]);
  });

  longer('fixes a service that is down on every host', async () => {
    const before = `const check = () => ${hasMarker('outage')} && process.exit(1); check(); setInterval(check, 200);`;
    await client.deploy(shop({ manifest: { atOnce: 4 }, before }));
    for (const nodeId of hosts) writeFileSync(marker(nodeId, 'outage'), '');
    await eventually('the outage', async () =>
      (await client.show('shop')).nodes.every(({ reason }) => reason.includes('exit code 1')),
    );
    const fix = shop();
    await client.deploy(fix);
    await expectAnswers(fix);
  });

  longer('with a canary waits for `resume` and excludes a second one, and `rollback` undoes it', async () => {
    const before = await currentShop();
    const app = shop();
    const id = (await client.deploy(app, 0, ['--canary', '--detach'])).updateId ?? '';
    await eventually('the canary', async () => (await cluster.record(id)).tasks[0]?.phase === 'committed');
    expect((await client.deploy(shop(), 3)).refusals).toMatchObject([{ code: 'update-running' }]);
    // Without an id, the command means claudecluster's own update.
    expect((await cluster.cli(['updates', 'resume'])).code).not.toBe(0);
    const versions = (await client.show('shop')).nodes.map(({ release }) => release?.version);
    expect(versions).toEqual([app, before, before, before].map(({ version }) => version));
    await client.run(['updates', 'resume', id]);
    await client.run(['updates', 'watch', id]);
    await expectAnswers(app);
    await client.run(['rollback', 'shop', '--yes']);
    await expectAnswers(before);
  });

  longer('runs beside that of another service, but never on the same host', async () => {
    const manifest = { soak: '3s' };
    const apps = [shop({ manifest }), application('python', '1.0.0', { manifest })];
    const seen = new Set<string>();
    const sampler = setInterval(() => {
      const [one, other, again] = ['shop', 'visits', 'shop'].map((name) => hosts.find((host) => isOnTrial(host, name)));
      if (one && other && one === again) seen.add(one === other ? `both on ${one}` : 'on different hosts');
    }, 50);
    await Promise.all(apps.map((app) => client.deploy(app))).finally(() => clearInterval(sampler));
    expect([...seen]).toEqual(['on different hosts']);
    for (const app of apps) await client.runsOn(app, hosts);
  });
});

describe('a worker runs', () => {
  /** Removes the directory, so that the release cannot depend on it. */
  function archive(app: Application): Application {
    const path = join(work, `${app.name}.tar.gz`);
    execFileSync('tar', ['-czf', path, '-C', app.path, '.']);
    removeDir(app.path);
    return { ...app, path };
  }

  longer('an archive with links in node_modules and an empty directory, without its .env', async () => {
    const manifest = { name: 'linked', hosts: ['w1'], run: 'node_modules/.bin/serve' };
    const app = application('node', '1.0.0', { manifest });
    const modules = join(app.path, 'node_modules');
    for (const dir of ['.bin', '.pnpm/serve@1', '../uploads']) mkdirSync(join(modules, dir), { recursive: true });
    writeFileSync(join(modules, '.pnpm/serve@1/cli.mjs'), "#!/usr/bin/env node\nimport '../../../server.js';\n", {
      mode: 0o755,
    });
    symlinkSync('.pnpm/serve@1', join(modules, 'serve'));
    symlinkSync('../serve/cli.mjs', join(modules, '.bin/serve'));
    writeFileSync(join(app.path, '.env'), 'LOCAL=1\n');
    await client.deploy(archive(app));
    await expectAnswers(app, ['w1']);
    const installed = join(cluster.dir, 'w1/services/linked/dist');
    expect(['uploads', '.env'].map((name) => existsSync(join(installed, name)))).toEqual([true, false]);
  });

  longer('a virtual environment and its scripts in another directory', async () => {
    const run = ['sh', '-c', '.venv/bin/pip --version && exec .venv/bin/python server.py'];
    const app = application('python', '1.0.0', { manifest: { name: 'venv', hosts: ['w1'], run } });
    execFileSync('/usr/bin/python3', ['-m', 'venv', join(app.path, '.venv')]);
    await client.deploy(archive(app));
    const [url = ''] = await client.runsOn(app, ['w1']);
    // The first deployment has requested the page once.
    expect(await get(url)).toBe('visit 2');
    expect((await client.run(['logs', 'venv'])).stdout).toMatch(/pip \S+ from \S+\/w1\/services\/venv\/releases\//);
  });
});

longer(
  'an operator creates and removes, a deployer deploys and reads logs, a viewer sees status, and all is audited',
  async () => {
    const withRole = async (role: string): Promise<Client> => {
      const file = join(work, `${role}.yaml`);
      writeFileSync(file, (await client.run(['operator', 'create', `a-${role}`, '--role', role])).stdout, {
        mode: 0o600,
      });
      return clientOf(cluster, file);
    };
    const [deployer, viewer] = [await withRole('deployer'), await withRole('viewer')];
    const app = application('shell', '1.0.0', { manifest: { hosts: ['w1'] } });
    const { name } = app;
    const remove = ['services', 'remove', name, '--yes'];
    expect((await deployer.run(deployArgs(app), 1)).stderr).toContain(`services create ${name}`);
    expect((await deployer.run(['services', 'create', name], 1)).stderr).toContain('may not');
    await client.run(['services', 'create', name]);
    expect(await viewer.deploy(app, 1)).toMatchObject({ outcome: 'refused', error: { code: 'denied' } });
    await deployer.deploy(app);
    expect((await deployer.run(['logs', name])).stdout).toContain('w1 1.0.0 | load');
    expect((await deployer.run(remove, 1)).stderr).toContain('may not');
    for (const args of [
      ['logs', name],
      ['stop', name, '--yes'],
    ])
      expect((await viewer.run(args, 1)).stderr).toContain('may not');
    await viewer.runsOn(app, ['w1']);
    await client.run(remove);
    expect(instanceProcesses(cluster, 'w1', name)).toEqual([]);

    const tails = cluster.nodes.map(({ base }) =>
      cluster.cli(['audit', 'tail', '--lines', '1000', '--json'], { config: join(base, 'config.yaml') }),
    );
    const lines = (await Promise.all(tails)).flatMap(({ json }) => json);
    const what = expect.stringContaining(`service ${name}`);
    for (const line of [
      { who: 'operator/operator', method: 'CreateService', outcome: 'done', what },
      { who: 'deployer/a-deployer', method: 'StartDeployment', outcome: 'done', what },
      { who: 'viewer/a-viewer', method: 'ReadServiceLog', outcome: 'denied' },
    ]) {
      expect(lines).toContainEqual(expect.objectContaining(line));
    }
  },
);

longer('`logs -f --via` follows every host across a restart and repeats no line', async () => {
  const { version } = await currentShop();
  const earlier = (await client.run(['logs', 'shop', '--json', '--release', version, '--since', '1h'])).json;
  const follower = spawnCli(['logs', 'shop', '--json', '--release', version, '--since', '1h', '-f', '--via', 'n2'], {
    config: cluster.config,
  });
  onTestFinished(() => void follower.kill('SIGKILL'));
  let output = '';
  follower.stdout?.on('data', (chunk) => {
    output += chunk;
  });
  const printed = (count: number) =>
    waitFor(`${count} lines`, () => jsonLines(output).length >= count, { timeoutMs: 60_000 });
  await printed(earlier.length);
  await client.run(['restart', 'shop', '--yes']);
  await printed(earlier.length + hosts.length);
  follower.kill('SIGINT');
  expect(await once(follower, 'close')).toEqual([0, null]);
  const later = (jsonLines(output).slice(earlier.length) as LogLine[]).toSorted((a, b) => a.at.localeCompare(b.at));
  expect(later).toMatchObject(hosts.map((nodeId) => ({ nodeId, version, text: expect.stringContaining('listens') })));
});

longer('an MCP client deploys and rolls back after a plan, and reads status and logs', async () => {
  const { call, close } = await startAgent(join(dist, 'index.js'), cluster.config);
  onTestFinished(close);
  const planAndRun = async (tool: string, input: Record<string, unknown>): Promise<void> => {
    const before = await call('list_services');
    const { next } = await call<{ next: string }>(tool, input);
    expect(await call('list_services')).toEqual(before);
    expect(await call(tool, JSON.parse(next.slice(tool.length)))).toMatchObject({ outcome: 'committed' });
  };
  const service = 'by-agent';
  for (const version of ['1.0.0', '2.0.0']) {
    const app = application('node', version, { manifest: { name: service, hosts: ['n3'] } });
    await planAndRun('deploy', { path: app.path });
    await expectAnswers(app, ['n3']);
  }
  await planAndRun('rollback', { service });
  expect(await call('list_services', { service })).toMatchObject({ services: [{ release: { version: '1.0.0' } }] });
  const lines = ['1.0.0', '2.0.0', '1.0.0'].map((version) => ({ nodeId: 'n3', version }));
  expect(await call('service_logs', { service })).toMatchObject({ lines });
});

let metricsPorts: number[] | undefined;

/** The first call restarts all daemons. */
async function serveMetrics(): Promise<number[]> {
  if (metricsPorts !== undefined) return metricsPorts;
  const ports = await freePorts(hosts.length);
  await reconfigure(cluster, (at) => `metrics: { listen: "127.0.0.1:${ports[at]}" }`);
  metricsPorts = ports;
  return ports;
}

longer("a failed deployment shows in metrics and notifications, without the application's output", async () => {
  const pids = hosts.map(pidsOn);
  const ports = await serveMetrics();
  expect(hosts.map(pidsOn), 'services outlive their daemons').toEqual(pids);
  const received: unknown[] = [];
  const receiver = createServer(async (request, response) => {
    received.push(await readJson(request));
    response.end();
  });
  onTestFinished(() => void receiver.close());
  await once(receiver.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/`;
  await client.run(['notify', 'add', 'chat', url, '--only', 'deployment']);

  const { updateId } = await client.deploy(shop({ before: "throw new Error('private text');" }), 4);
  const data = expect.objectContaining({ service: 'shop', updateId });
  await eventually('the notifications and metrics', async () => {
    for (const type of ['started', 'failed', 'blocked', 'ended']) {
      expect(received).toContainEqual(expect.objectContaining({ type: `claudecluster.deployment.${type}`, data }));
    }
    const pages = await Promise.all(ports.map((port) => get(`http://127.0.0.1:${port}/metrics`)));
    const series = pages
      .join('\n')
      .split('\n')
      .filter((line) => line.includes('service="shop"'));
    expect(series).toContain('claudecluster_service_deployment_failed{service="shop"} 1');
    expect(series).toContain('claudecluster_service_instances{service="shop",state="healthy"} 4');
    return true;
  });
  expect(JSON.stringify(received)).not.toContain('private text');
});

longer(
  'an MCP client operates the workers and jobs of an environment, and metrics show them',
  async () => {
    const ports = await serveMetrics();
    const { call, close } = await startAgent(join(dist, 'index.js'), cluster.config);
    onTestFinished(close);
    const planAndRun = async (tool: string, input: Record<string, unknown>): Promise<void> => {
      const { next } = await call<{ next: string }>(tool, input);
      expect(await call(tool, JSON.parse(next.slice(tool.length)))).toMatchObject({ outcome: 'committed' });
    };
    const path = join(work, 'batch');
    const run = ['sh', '-c', 'echo ready; exec sleep 600'];
    const manifest = {
      name: 'batch',
      processes: { worker: { run, count: 2 }, beat: { run, singleton: true } },
      schedule: { report: { at: '0 0 29 2 *', run: 'echo reported' } },
      environments: { qa: { hosts: ['n3'] } },
    };
    mkdirSync(path);
    writeFileSync(join(path, 'claudecluster.yaml'), JSON.stringify(manifest));
    const service = 'batch-qa';
    await planAndRun('deploy', { path, version: '1.0.0', env: 'qa' });
    await planAndRun('restart', { service, process: 'worker' });
    const { runId } = await call<{ runId: string }>('run_job', { service, job: 'report' });
    await eventually('the run, its output and the metrics', async () => {
      const runs = [{ id: runId, state: 'succeeded' }];
      expect(await call('list_jobs', { service })).toMatchObject({ schedules: [{ runs }] });
      const { lines } = await call<{ lines: LogLine[] }>('service_logs', { service, job: 'report' });
      expect(lines).toContainEqual(expect.objectContaining({ job: 'report', text: 'reported' }));
      const pages = await Promise.all(ports.map((port) => get(`http://127.0.0.1:${port}/metrics`)));
      for (const series of [
        'process_replicas_healthy{service="batch-qa",process="worker"} 2',
        'singleton_state{service="batch-qa",process="beat",state="healthy"} 1',
        'schedule_runs{service="batch-qa",schedule="report",result="succeeded"} 1',
      ])
        expect(pages.join('\n')).toContain(series);
      return true;
    });
    const ready = { process: 'worker.2', text: 'ready' };
    expect(await call('service_logs', { service, process: 'worker.2' })).toMatchObject({ lines: [ready, ready] });
    expect(await call('service_logs', { service, process: 'beat' })).toMatchObject({ lines: [{ process: 'beat.1' }] });
    const singletons = [{ name: 'beat', nodeId: 'n3', state: 'healthy' }];
    expect(await call('list_services', { service })).toMatchObject({ services: [{ singletons }] });
  },
  180_000,
);

it('`dev down` ends every service before it returns', async () => {
  expect(hosts.flatMap(pidsOn)).toHaveLength(hosts.length);
  await client.run(['dev', 'down', '--dir', cluster.dir]);
  expect(processesUsing(cluster.dir)).toEqual([]);
});
