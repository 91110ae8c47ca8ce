/** Labels, percentages and the timed canary, on one voter and three workers. Each case has a service of its own. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { UpdateEvent } from '../../src/cluster/update/record.ts';
import { application, type Client, clientOf, eventually, get, instanceProcesses } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';

const hosts = ['n1', 'w1', 'w2', 'w3'];
let cluster: DevCluster;
let client: Client;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 3, startMs: 180_000 });
  client = clientOf(cluster);
}, 400_000);
afterAll(() => cluster?.stop());

/** An expression with which an application looks for a file that the test creates. */
const exists = (file: string): string => `process.getBuiltinModule('fs').existsSync(${JSON.stringify(file)})`;
const pidsOn = (nodeId: string, name: string): number[] =>
  instanceProcesses(cluster, nodeId, name).map(({ pid }) => pid);
const eventsOf = async (id: string, code = 0): Promise<UpdateEvent[]> =>
  (await client.run(['updates', 'watch', id, '--json'], code)).json.flatMap(
    (line) => (line as { event?: UpdateEvent }).event ?? [],
  );

it('a service scales out and in when labels change, and keeps its last host', async () => {
  const label = (nodeId: string, change: string) => client.run(['nodes', 'label', nodeId, change]);
  const app = application('node', '1.0.0', { manifest: { name: 'web', hosts: 'tier=web' } });
  expect((await client.deploy(app, 3)).refusals).toMatchObject([{ code: 'no-hosts' }]);
  await label('w1', 'tier=web');
  await client.deploy(app);
  const first = pidsOn('w1', 'web');

  await label('w2', 'tier=web');
  await client.runsOn(app, ['w1', 'w2']);
  expect(pidsOn('w1', 'web')).toEqual(first);
  await label('w1', 'tier=db');
  const [url = ''] = await client.runsOn(app, ['w2']);
  expect(pidsOn('w1', 'web')).toEqual([]);

  await label('w2', 'tier-');
  expect((await client.run(['services', 'show', 'web'])).stdout).toContain('no node matches `hosts`');
  expect(await get(url)).toBe('web 1.0.0');
  await label('n1', 'tier=web');
  await client.runsOn(app, ['n1']);
});

it('`atOnce: 60%` changes two of four hosts at once, and never three', async () => {
  const gate = join(cluster.dir, 'gate');
  const before = `while (!${exists(gate)}) await new Promise((done) => setTimeout(done, 100));`;
  const app = application('node', '1.0.0', { manifest: { name: 'share', atOnce: '60%', ready: '3m' }, before });
  const id = (await client.deploy(app, 0, ['--detach'])).updateId ?? '';
  const isOnTrial = (nodeId: string): boolean => existsSync(join(cluster.dir, nodeId, 'services/share/trial.json'));
  await eventually('two trials', () => hosts.filter(isOnTrial).length >= 2);
  writeFileSync(gate, '');
  let open = 0;
  const counts = (await eventsOf(id)).map(({ step, phase }) => {
    open += Number(step?.kind === 'drain') - Number(phase === 'committed');
    return open;
  });
  expect(Math.max(...counts)).toBe(2);
  await client.runsOn(app, hosts);
});

it('a timed canary continues on its own, and is reverted if it fails before its time is up', async () => {
  const manifest = { name: 'canary', hosts: ['w2', 'w3'], atOnce: 2 };
  const good = application('node', '1.0.0', { manifest });
  const events = await eventsOf((await client.deploy(good, 0, ['--canary-for', '3s'])).updateId ?? '');
  const committed = events.find(({ phase }) => phase === 'committed');
  const next = events.find(({ step, nodeId }) => step?.kind === 'drain' && nodeId === 'w3');
  // Load can only lengthen this time.
  expect(Date.parse(next?.at ?? '') - Date.parse(committed?.at ?? '')).toBeGreaterThanOrEqual(2_900);
  await client.runsOn(good, manifest.hosts);

  const untouched = pidsOn('w3', 'canary');
  const trouble = join(cluster.dir, 'trouble');
  const before = `const check = () => ${exists(trouble)} && process.exit(1); check(); setInterval(check, 200);`;
  const bad = application('node', '2.0.0', { manifest, before });
  const id = (await client.deploy(bad, 0, ['--canary-for', '30m', '--detach'])).updateId ?? '';
  await eventually('the canary', async () => (await cluster.record(id)).tasks[0]?.phase === 'committed');
  writeFileSync(trouble, '');
  await eventsOf(id, 4);
  expect(await cluster.record(id)).toMatchObject({ outcome: 'reverted', failure: { nodeId: 'w2' } });
  await client.runsOn(good, manifest.hosts);
  expect(pidsOn('w3', 'canary')).toEqual(untouched);
});
