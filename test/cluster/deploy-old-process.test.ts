/** What follows a deployment whose old process is slow to exit, in `dev up`. That process runs on the worker. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { application, type Client, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
import { logEvent, slowExit } from '../support/slow-exit.ts';

let cluster: DevCluster;
let client: Client;
let versions = 0;

const file = (name: string): string => join(cluster.dir, 'w1/service-state/shop', name);
const events = (): string => readFileSync(file('events'), 'utf8').trim();
const shop = (label: string, manifest = {}) =>
  application('node', `1.${++versions}.0`, {
    manifest: { port: undefined, domain: 'shop.localhost', stop: '10m', ...manifest },
    after: slowExit(label),
  });

/** Returns when a deployment has ended, and its old process still runs. */
async function leaveOldProcess(manifest = {}): Promise<void> {
  await client.deploy(shop('old', manifest));
  await client.run(['run', 'shop', '--', 'true']);
  for (const name of ['hold', 'events']) writeFileSync(file(name), '');
  await client.deploy(shop('new'));
  await eventually('the signal', () => events() === 'start-new told-old');
}

const deploymentWaits = () =>
  eventually('the wait', async () => {
    const { deployment } = await client.show('shop');
    const { stdout } = await cluster.cli(['updates', 'show', deployment?.id ?? '', '--json']);
    return deployment?.outcome === null && stdout.includes('the old process on w1 to stop');
  });

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1 });
  client = clientOf(cluster);
}, 300_000);
afterAll(() => cluster?.stop());

it('a deployment ends before the old process, and `run` on any host and the next migration wait for it', async () => {
  await leaveOldProcess();
  const runs = cluster.nodes.map(({ nodeId }) =>
    client.run(['run', 'shop', '--node', nodeId, '--', 'cat', file('events')]),
  );
  const releaseCommand = ['grep', 'exit-old', file('events')];
  const afterCommand = ['grep', 'exit-new', file('events')];
  const next = client.run(deployArgs(shop('next', { releaseCommand, afterCommand })));
  await deploymentWaits();
  await client.run(['status', '--check']);
  rmSync(file('hold'));
  await next;
  for (const { stdout } of await Promise.all(runs)) expect(stdout).toContain('exit-old');
  expect(events()).toBe('start-new told-old exit-old start-next told-new exit-new');
});

for (const words of ['rollback shop', 'restart shop', 'secrets set shop TOKEN', 'stop shop']) {
  longer(`\`${words}\` waits for the old process`, async () => {
    await leaveOldProcess();
    const next = cluster.cli([...words.split(' '), '--yes'], { stdin: 'swordfish' });
    await deploymentWaits();
    rmSync(file('hold'));
    expect(await next).toMatchObject({ code: 0 });
    expect(events()).toMatch(/^start-new told-old exit-old \w/);
  });
}

longer('a process that ignores its signal is killed and reported, until the next one stops in time', async () => {
  await leaveOldProcess({ stop: '2s' });
  await client.run(['run', 'shop', '--node', 'w1', '--', ...logEvent('run')]);
  expect(events()).toBe('start-new told-old run');
  const { stdout } = await client.run(['status', '--check'], 5);
  expect(stdout).toMatch(/service.stop-failed +shop: the old process had to be killed on w1/);
  rmSync(file('hold'));
  await client.run(['restart', 'shop', '--yes']);
  await client.run(['run', 'shop', '--', 'true']);
  await client.run(['status', '--check']);
});
