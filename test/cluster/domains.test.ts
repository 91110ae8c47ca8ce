/** Services with a domain in `dev up`, seen by clients that trust the local CA and never retry. */
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import { Agent, get as getSecurely } from 'node:https';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { ask, startWebClient, type WebHost } from '../../scripts/lib/web-client.ts';
import { quietly, readTextOrNull } from '../../src/base/files.ts';
import { lockHolder } from '../../src/base/lock.ts';
import { proxyPaths, supervisorPaths } from '../../src/supervisor/services/layout.ts';
import {
  type Application,
  application,
  type Client,
  clientOf,
  deployArgs,
  eventually,
  instanceProcesses,
  type Variant,
} from '../support/applications.ts';
import { makeBuild } from '../support/builds.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { exportCa, hostsOfDomain, proxyPort } from '../support/domains.ts';
import { alive, daemonOf, killHard, processesUsing } from '../support/processes.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;

/** It answers with its version and its secret, and refuses any other Host than its domain, as Django does. */
function release(name: string, version: string, { manifest, before, after = '' }: Variant = {}): Application {
  const answer = `server.removeAllListeners('request').on('request', (request, response) => {
    const isFailing = globalThis.isSick && request.url === '/healthz';
    response.statusCode = request.headers.host.startsWith('${name}.localhost') && !isFailing ? 200 : 400;
    if (!request.headers['user-agent']?.startsWith('claudecluster')) globalThis.onRequest?.();
    response.end([version, process.env.TOKEN].join(' '));
  });`;
  return application('node', version, {
    manifest: { name, port: undefined, domain: `${name}.localhost`, ...manifest },
    ...(before && { before }),
    after: `${answer}\n${after}`,
  });
}

/** Runs `change` under load, with new and with kept connections. Returns what each node answered, in order. */
async function withoutFailure(name: string, change: () => Promise<unknown>): Promise<string[][]> {
  const domain = `${name}.localhost`;
  const hosts = [await hostsOfDomain(cluster, domain), await hostsOfDomain(cluster, domain, { keepAlive: true })];
  const clients = [startWebClient(hosts[0] ?? [], 50), startWebClient(hosts[1] ?? [], 5)];
  const stop = () => Promise.all(clients.map((one) => one.stop()));
  await change().finally(stop);
  const traffic = await stop();
  for (const { agent } of hosts.flat()) agent?.destroy();
  expect(traffic.flatMap(({ failures }) => failures)).toEqual([]);
  expect(traffic[1]?.answered).toBeGreaterThan(10);
  return cluster.nodes.map(({ nodeId }) =>
    (traffic[1]?.periods ?? []).flatMap((one) => (one.nodeId === nodeId ? (one.answer ?? []) : [])),
  );
}

const onEach = (...answers: string[]): string[][] => cluster.nodes.map(() => answers);
const answersOf = (hosts: WebHost[]) => Promise.all(hosts.map(({ url, agent }) => ask(url, agent)));
const pidsOf = (name: string, nodeId = 'n1'): number[] =>
  instanceProcesses(cluster, nodeId, name).map(({ pid }) => pid);
/** `run` waits for the old process of the last deployment. */
const oldProcessExits = () => client.run(['run', 'shop', '--', 'true']);
const haproxyOf = (nodeId: string): number[] =>
  processesUsing(proxyPaths(join(cluster.dir, nodeId)).dir).map(({ pid }) => pid);

function useCluster(nodes: number): void {
  beforeAll(async () => {
    cluster = await startDevCluster({ nodes });
    client = clientOf(cluster);
  });
  afterAll(() => cluster?.stop());
}

/** They run in this order, on one node and on three. */
function changesOfShop(): void {
  it('loses no request in a good deployment, and gives none to a release that crashes at start', async () => {
    expect(haproxyOf('n1')).toEqual([]);
    const { stdout } = await client.run(deployArgs(release('shop', '1.0.0')));
    expect(stdout).toContain('https://shop.localhost:');
    const served = join(cluster.dir, 'served');
    const crashing = release('shop', '3.0.0', {
      before: "import { writeFileSync } from 'node:fs';",
      after: `globalThis.isSick = true;
        globalThis.onRequest = () => writeFileSync(${JSON.stringify(served)}, '');
        setTimeout(() => { throw new Error('no database'); }, 300);`,
    });
    const answers = await withoutFailure('shop', async () => {
      await client.deploy(release('shop', '2.0.0'));
      await oldProcessExits();
      const before = pidsOf('shop');
      expect(before).toHaveLength(1);
      expect((await client.run(deployArgs(crashing), 4)).stdout).toContain('no database');
      expect(pidsOf('shop')).toEqual(before);
    });
    expect(answers).toEqual(onEach('1.0.0', '2.0.0'));
    expect(existsSync(served)).toBe(false);
    expect((await client.run(['logs', 'shop', '--process', 'web'])).stdout).toContain('shop 2.0.0 listens');
  });

  it('moves the traffic back to the same old process if a release fails in its soak', async () => {
    const before = pidsOf('shop');
    const after =
      'globalThis.onRequest = () => { globalThis.sickening ??= setTimeout(() => (globalThis.isSick = true), 300); };';
    const sick = release('shop', '4.0.0', { manifest: { soak: '20s' }, after });
    const answers = await withoutFailure('shop', () => client.deploy(sick, 4));
    expect(answers.filter((one) => one.length > 1)).toEqual([['2.0.0', '4.0.0', '2.0.0']]);
    expect(pidsOf('shop')).toEqual(before);
  });

  it('loses no request in a rollback, a restart and a change of a secret', async () => {
    const answers = await withoutFailure('shop', async () => {
      const { stdout } = await client.run(['rollback', 'shop', '--yes']);
      // All nodes switch together, so they share one line.
      expect(stdout.match(/✓ serves? 1\.0\.0/g), stdout).toHaveLength(1);
      await oldProcessExits();
      const before = pidsOf('shop');
      await client.run(['restart', 'shop', '--yes']);
      await oldProcessExits();
      expect(pidsOf('shop')).toHaveLength(1);
      expect(pidsOf('shop')).not.toEqual(before);
      const set = await cluster.cli(['secrets', 'set', 'shop', 'TOKEN', '--yes'], { stdin: 'sesame' });
      expect(set.code, set.stdout + set.stderr).toBe(0);
    });
    expect(answers).toEqual(onEach('2.0.0', '1.0.0', '1.0.0 sesame'));
  });

  for (const [name, manifest] of [
    ['locked', { overlap: false }],
    ['fixed', { port: 3000 }],
  ] as const) {
    it(`restarts in place with ${JSON.stringify(manifest)}, and loses no request`, async () => {
      await client.deploy(release(name, '1.0.0', { manifest }));
      let most = 0;
      const sampler = setInterval(() => (most = Math.max(most, pidsOf(name).length)), 100);
      const change = () => client.deploy(release(name, '2.0.0', { manifest })).finally(() => clearInterval(sampler));
      expect((await withoutFailure(name, change)).map((one) => one.at(-1))).toEqual(onEach('2.0.0').flat());
      expect(most).toBe(1);
      await client.run(['services', 'remove', name, '--yes']);
    });
  }
}

describe('a domain on one node', () => {
  useCluster(1);
  changesOfShop();

  it('restarts in place if the new process exits on a second port, and obeys `overlap: false` in a rollback', async () => {
    // The first process takes any free port, and all later ones want the same.
    const file = join(cluster.dir, 'metrics-port');
    writeFileSync(file, '0');
    const before = `const [fs, file] = [await import('node:fs'), ${JSON.stringify(file)}];
      const metrics = (await import('node:net')).createServer();
      await new Promise((done) => metrics.listen(Number(fs.readFileSync(file, 'utf8')), '127.0.0.1', done));
      fs.writeFileSync(file, String(metrics.address().port));`;
    await client.deploy(release('metered', '1.0.0', { before }));
    const answers = await withoutFailure('metered', async () => {
      const { collision } = await client.deploy(release('metered', '2.0.0', { before }));
      expect(collision?.ports).toEqual([Number(readTextOrNull(file))]);
      await client.deploy(release('metered', '3.0.0', { before, manifest: { overlap: false } }));
      for (const command of ['rollback', 'restart'])
        expect((await client.run([command, 'metered', '--yes'])).stdout).not.toContain('the old process on');
    });
    expect(answers).toEqual(onEach('1.0.0', '2.0.0', '3.0.0', '2.0.0'));
    await client.run(['services', 'remove', 'metered', '--yes']);
  });

  it('does not start while another program has its port', async () => {
    const lastStart = join(cluster.dir, 'last-start');
    const displaced = (version: string): Application =>
      release('displaced', version, {
        manifest: { overlap: false },
        before: `(await import('node:fs')).writeFileSync(${JSON.stringify(lastStart)}, '${version} ' + process.env.PORT);`,
      });
    await client.deploy(displaced('1.0.0'));
    const port = Number(readTextOrNull(lastStart)?.split(' ')[1]);
    await client.run(['stop', 'displaced', '--yes']);
    const other = createServer((_request, response) => response.end('other'));
    onTestFinished(() => void other.close());
    await once(other.listen(port, '127.0.0.1'), 'listening');

    const { failure } = await client.deploy(displaced('2.0.0'), 4);

    expect(failure).toMatchObject({ seen: `another process listens on port ${port}`, excused: true });
    expect(readTextOrNull(lastStart)).toBe(`1.0.0 ${port}`);
    await client.run(['services', 'remove', 'displaced', '--yes']);
  });

  it('redirects plain HTTP, and its proxy starts again after it was killed', async () => {
    const [node] = cluster.nodes;
    const hosts = await hostsOfDomain(cluster, 'shop.localhost');
    const redirect = await new Promise((resolve, reject) => {
      const options = { host: '127.0.0.1', port: proxyPort(node?.base ?? '', 'http'), path: '/cart' };
      get({ ...options, headers: { host: 'shop.localhost' } }, (response) =>
        resolve(response.resume().headers.location),
      ).on('error', reject);
    });
    expect(redirect).toBe(`${hosts[0]?.url}/cart`);
    const pids = haproxyOf('n1');
    // A worker may end with its master, before its own signal.
    for (const pid of pids) quietly(() => killHard(pid));
    await eventually('the proxy to end', () => !pids.some(alive));
    await eventually('the next proxy', async () => !(await answersOf(hosts)).includes(null));
  });

  it('serves again after its service supervisor was killed, with one proxy and one process', async () => {
    const hosts = await hostsOfDomain(cluster, 'shop.localhost');
    const before = [...haproxyOf('n1'), ...pidsOf('shop')];
    killHard(lockHolder(supervisorPaths(join(cluster.dir, 'n1')).lock)?.pid);
    await eventually('the old processes to end', () => !before.some(alive));
    await eventually('the shop', async () => (await answersOf(hosts))[0] === '1.0.0 sesame');
    expect([...haproxyOf('n1'), ...pidsOf('shop')]).toHaveLength(before.length);
  });

  it('serves again after `dev down` and `dev up`, at the same address', async () => {
    const hosts = await hostsOfDomain(cluster, 'shop.localhost');
    await client.run(['dev', 'down', '--dir', cluster.dir]);
    expect([...haproxyOf('n1'), ...pidsOf('shop')]).toEqual([]);
    await client.run(['dev', 'up', '--dir', cluster.dir, '--detach']);
    await eventually('the shop', async () => (await answersOf(hosts))[0] === '1.0.0 sesame');
  });

  it('never runs two versions of a worker at once', async () => {
    const trace = join(cluster.dir, 'trace');
    const withWorker = (version: string): Application => {
      const note = (event: string): string => `fs.appendFileSync(${JSON.stringify(trace)}, '${event} ${version}\\n')`;
      const script = `${note('start')}; setInterval(() => {}, 1000); process.on('SIGTERM', () => { ${note('stop')}; process.exit(); })`;
      return release('jobs', version, { manifest: { processes: { worker: { run: ['node', '-e', script] } } } });
    };
    await client.deploy(withWorker('1.0.0'));
    expect(await withoutFailure('jobs', () => client.deploy(withWorker('2.0.0')))).toEqual(onEach('1.0.0', '2.0.0'));
    expect(readTextOrNull(trace)).toBe('start 1.0.0\nstop 1.0.0\nstart 2.0.0\n');
  });

  it('has no proxy once its last service is removed', async () => {
    await withoutFailure('shop', () => client.run(['services', 'remove', 'jobs', '--yes']));
    await client.run(['services', 'remove', 'shop', '--yes']);
    await eventually('the proxy to end', () => haproxyOf('n1').length === 0);
    expect(pidsOf('shop')).toEqual([]);
  });
});

describe('a domain on three nodes', () => {
  useCluster(3);
  changesOfShop();

  it('moves the traffic of one node during a canary, and the others after `resume`', async () => {
    const hosts = await hostsOfDomain(cluster, 'shop.localhost');
    const answers = await withoutFailure('shop', async () => {
      const id = (await client.deploy(release('shop', '5.0.0'), 0, ['--canary', '--detach'])).updateId ?? '';
      await eventually('the canary', async () => (await cluster.record(id)).tasks[0]?.phase === 'committed');
      expect((await answersOf(hosts)).sort()).toEqual(['1.0.0 sesame', '1.0.0 sesame', '5.0.0 sesame']);
      for (const { nodeId } of hosts) expect(pidsOf('shop', nodeId)).toHaveLength(2);
      await client.run(['updates', 'resume', id]);
      await client.run(['updates', 'watch', id]);
    });
    expect(answers).toEqual(onEach('1.0.0 sesame', '5.0.0 sesame'));
  });

  it('loses no request when the leader is killed during a deployment', async () => {
    const next = release('shop', '6.0.0', { manifest: { soak: '3s' } });
    const answers = await withoutFailure('shop', async () => {
      const { leader } = (await cluster.status()).cluster;
      await client.deploy(next, 0, ['--detach']);
      await eventually('the second process', () => pidsOf('shop').length === 2);
      killHard(daemonOf(join(cluster.dir, leader ?? ''))?.pid);
      await client.runsOn(next, ['n1', 'n2', 'n3']);
    });
    expect(answers).toEqual(onEach('5.0.0 sesame', '6.0.0 sesame'));
  });

  it('keeps its proxies and instances through an update of claudecluster', async () => {
    await oldProcessExits();
    const before = [haproxyOf('n1'), pidsOf('shop')];
    const build = join(tempDir('build'), 'next');
    await makeBuild({ to: build, note: 'the build after the one that serves a domain' });
    await withoutFailure('shop', () => client.run(['update', build, '--yes']));
    expect([haproxyOf('n1'), pidsOf('shop')]).toEqual(before);
  }, 600_000);

  it('redirects a name over HTTPS, swaps it with the domain, and keeps that after a rollback', async () => {
    const [apex, www] = ['moved.localhost', 'www.moved.localhost'];
    const deploy = (version: string, domain: string, redirect: string) => {
      const manifest = { name: 'moved', port: undefined, domain, redirect: [redirect] };
      return client.run(deployArgs(application('node', version, { manifest })));
    };
    expect((await deploy('1.0.0', apex, www)).stdout).not.toContain(`https://${www}`);
    const agent = new Agent({ ca: await exportCa(cluster), host: '127.0.0.1' });
    const answerTo = (url: string) =>
      new Promise<string>((resolve) => {
        getSecurely(url, { agent }, (response) =>
          resolve(`${response.resume().statusCode} ${response.headers.location}`),
        ).on('error', ({ message }) => resolve(message));
      });
    const expectRedirect = async (from: string, to: string): Promise<void> => {
      for (const { url } of await hostsOfDomain(cluster, to)) {
        const page = `${url}/a%20b?c=1`;
        await expect
          .poll(() => answerTo(page.replace(to, from)), { timeout: 60_000, interval: 200 })
          .toBe(`308 ${page}`);
      }
      expect((await client.run(['services'])).stdout).toContain(`(redirects from ${from})`);
    };
    await expectRedirect(www, apex);
    await deploy('2.0.0', www, apex);
    await expectRedirect(apex, www);
    await client.run(['rollback', 'moved', '--yes']);
    await expectRedirect(apex, www);
  });

  it('forwards the requests of a node whose instance is down', async () => {
    const down = join(cluster.dir, 'n2', 'service-state', 'far', 'down');
    const before = `import { existsSync } from 'node:fs';
      if (existsSync(process.env.STATE_DIRECTORY + '/down')) process.exit(1);`;
    await client.deploy(release('far', '1.0.0', { before }));
    const [, second] = await hostsOfDomain(cluster, 'far.localhost');
    writeFileSync(down, '');
    for (const pid of pidsOf('far', 'n2')) killHard(pid);
    await eventually('the failure', async () => (await client.show('far')).nodes.some(({ healthy }) => !healthy));
    for (let count = 0; count < 20; count += 1) expect(await answersOf(second ? [second] : [])).toEqual(['1.0.0']);
  });
});
