/** The leader's part of builds, with three voters and a worker. Each test continues from the one before. */
import { existsSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { createFaultInjector } from '../faults/support/fault-injector.ts';
import { waitForHealthyCluster } from '../faults/support/invariants.ts';
import { type Mirror, startMirror } from '../hosts/support/mirror.ts';
import {
  type Application,
  application,
  type Client,
  clientOf,
  deployArgs,
  eventually,
} from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;
let mirror: Mirror;

beforeAll(async () => {
  mirror = await startMirror({ node: [] });
  cluster = await startDevCluster({ nodes: 3, workers: 1 });
  client = clientOf(cluster);
});
afterAll(() => Promise.all([cluster?.stop(), mirror?.stop()]));

/** No two builds have the same hash. */
const unique = 'date +%s%N > made';
const builtApp = (name: string, version: string, manifest: Record<string, unknown>, env = {}): Application =>
  application('node', version, {
    manifest: { name, build: unique, runtime: 'none', env: { ...mirror.env, ...env }, ...manifest },
  });
const leaderNow = async (): Promise<string> => (await waitForHealthyCluster(cluster)).cluster.leader ?? '';

it('a build survives its leader, and its files have the same times on all hosts', async () => {
  const leader = await leaderNow();
  const hosts = [leader === 'n1' ? 'n2' : 'n1', 'w1'];
  const [begun, resume] = ['begun', 'resume'].map((name) => join(tempDir('marks'), name)) as [string, string];
  const build = `touch $BEGUN\nuntil [ -e $RESUME ]; do sleep 0.1; done\n${unique}\n`;
  const app = builtApp('shop', '1.0.0', { hosts, build }, { BEGUN: begun, RESUME: resume });
  const replaceLeader = async (): Promise<void> => {
    await eventually('the build', () => existsSync(begun));
    createFaultInjector(cluster.nodes).kill(leader);
    writeFileSync(resume, '');
  };
  const [report] = await Promise.all([client.deploy(app), replaceLeader()]);
  expect(report.build).toMatchObject({ state: 'built', nodeId: hosts[0] });
  await client.runsOn(app, hosts);

  const timesOf = (file: string): number[] => [
    ...new Set(hosts.map((nodeId) => statSync(join(cluster.dir, nodeId, 'services/shop/dist', file)).mtimeMs)),
  ];
  const before = { unchanged: timesOf('server.js'), changed: timesOf('made') };
  await leaderNow();
  await client.deploy(app, 0, ['--rebuild']);
  expect(timesOf('server.js')).toEqual([before.unchanged[0]]);
  expect(timesOf('made')).toEqual([expect.toSatisfy((ms: number) => ms > Math.max(...before.changed))]);
  expect((await client.deploy(app)).build).toMatchObject({ state: 'reused' });
});

it('another leader deploys the plan of a dry run without building again', async () => {
  const app = builtApp('blog', '1.0.0', { hosts: ['w1'] });
  const leader = await leaderNow();
  const { json } = await client.run(['deploy', app.path, '--version', app.version, '--dry-run', '--json']);
  const planHash = /"planHash":"(\w+)"/.exec(JSON.stringify(json))?.[1] ?? '';
  const faults = createFaultInjector(cluster.nodes);
  onTestFinished(faults.mend);
  faults.powerOff(leader);
  await eventually('another leader', async () => ![leader, null].includes((await cluster.status()).cluster.leader));
  expect((await client.deploy(app, 0, ['--plan', planHash])).build).toMatchObject({ state: 'reused' });
  await client.runsOn(app, ['w1']);
});

it('a package that the hosts lack refuses the deployment before its build', async () => {
  await leaderNow();
  const begun = join(tempDir('marks'), 'begun');
  // `awk` is a virtual package.
  const manifest = { hosts: ['w1'], build: 'touch $BEGUN', packages: ['awk', 'dpkg', 'libclaudecluster-test0'] };
  const { stdout, stderr } = await client.run(deployArgs(builtApp('blog', '2.0.0', manifest, { BEGUN: begun })), 3);
  expect(stdout + stderr).toMatch(/not installed: libclaudecluster-test0\n.*claudecluster setup/s);
  expect(existsSync(begun)).toBe(false);
});
