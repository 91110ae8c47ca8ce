/** A singleton and the `hosts` of processes, on one voter and two workers. The cases build on each other. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { application, type Client, clientOf, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { daemonOf, killHard, processesUsing } from '../support/processes.ts';

let cluster: DevCluster;
let client: Client;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 2, startMs: 180_000 });
  client = clientOf(cluster);
}, 400_000);
afterAll(() => cluster?.stop());

const fileOf = (name: string): string => join(cluster.dir, name);
/** The starts and ends of `beat` on all hosts, in their order. */
const trace = (): string[] => readFileSync(fileOf('trace'), 'utf8').trim().split('\n');
const label = (nodeId: string, change: string) => client.run(['nodes', 'label', nodeId, change]);
const beatIs = (state: string, nodeId: string) =>
  eventually(`beat to be ${state} on ${nodeId}`, async () => {
    expect((await client.show('shop')).singletons).toEqual([{ name: 'beat', nodeId, state }]);
    return true;
  });

/** `beat` does not finish its stop while the file `busy` exists. */
function release(version: string) {
  const processes = { beat: { run: 'sh beat.sh', singleton: true, hosts: 'tier=jobs', stop: '5m' } };
  const app = application('node', version, { manifest: { name: 'shop', processes, atOnce: 3 } });
  const script = `note() { echo "$CLAUDECLUSTER_NODE $1" >> '${fileOf('trace')}'; }
trap 'while [ -e "${fileOf('busy')}" ]; do sleep 0.1; done; note ends; exit' TERM
note starts
while :; do sleep 0.1; done
`;
  writeFileSync(join(app.path, 'beat.sh'), script);
  return app;
}

it('a singleton runs on one matching host, and moves with a label when it has ended there', async () => {
  const app = release('1.0.0');
  expect((await client.deploy(app, 3)).refusals).toMatchObject([{ code: 'no-hosts' }]);
  for (const nodeId of ['w1', 'w2']) await label(nodeId, 'tier=jobs');
  await client.deploy(app);
  await beatIs('healthy', 'w1');

  writeFileSync(fileOf('busy'), '');
  await label('w1', 'tier-');
  await beatIs('moving', 'w1');
  rmSync(fileOf('busy'));
  await beatIs('healthy', 'w2');
  expect(trace()).toEqual(['w1 starts', 'w1 ends', 'w2 starts']);
});

it('a singleton stays on its host through `restart --process` and a deployment', async () => {
  await label('w1', 'tier=jobs');
  expect((await client.run(['restart', 'shop', '--process', 'mail', '--yes'], 3)).stdout).toContain('web, beat');
  const { stdout } = await client.run(['restart', 'shop', '--process', 'beat', '--yes']);
  expect(stdout).toContain('beat of shop was restarted on 1 host');
  await client.deploy(release('2.0.0'));
  expect(trace().slice(3)).toEqual(['w2 ends', 'w2 starts', 'w2 ends', 'w2 starts']);
});

it('a singleton on a silent host is unknown and notified, and moves when the node is removed', async () => {
  const base = join(cluster.dir, 'w2');
  const before = trace();
  process.kill(daemonOf(base)?.pid ?? Number.NaN, 'SIGSTOP');
  await beatIs('unknown', 'w2');
  const notified = (type: string) =>
    eventually(type, async () => (await client.run(['notify', 'history', '--json'])).stdout.includes(type));
  await notified('service.singleton-unknown');
  expect(trace()).toEqual(before);

  // Its supervisors are frozen first, so that none of them starts another process.
  const processes = processesUsing(base);
  for (const { pid } of processes) process.kill(pid, 'SIGSTOP');
  for (const { pid } of processes) killHard(pid);
  expect((await client.run(['nodes', 'remove', 'w2'])).stderr).toContain('w2 must be off for good');
  await beatIs('healthy', 'w1');
  await notified('service.singleton-known');
});
