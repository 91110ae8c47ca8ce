/** `services move` in `dev up`, seen by HTTPS clients that write all the time and never retry. The tests run in this order. */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { ask } from '../../scripts/lib/web-client.ts';
import type { ReplacedData } from '../../src/deploy/snapshots/api.ts';
import { application, type Client, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain } from '../support/domains.ts';
import { longer } from '../support/longer.ts';
import { guideBlock } from '../support/manual.ts';
import { killHard, processesUsing } from '../support/processes.ts';
import { tempDir } from '../support/temp.ts';

const domain = 'shop.localhost';
let cluster: DevCluster;
let client: Client;
let visit: (path: string) => Promise<string | null>;
/** While it exists, the service does not exit. */
const hold = join(tempDir('move'), 'hold');
/** The service writes it when it gets SIGTERM. */
const signalled = `${hold}.signalled`;

/** A request for /order/ID stores that ID before it answers, and /orders returns all of them. */
const shop = (host: string) =>
  application('node', '1.0.0', {
    before: "import * as fs from 'node:fs';",
    manifest: { domain, port: undefined, hosts: [host], data: ['db'] },
    after: `server.removeAllListeners('request').on('request', ({ url }, response) => {
      const [, id] = url.split('/order/');
      if (id) fs.appendFileSync('db/orders', id + '\\n');
      response.end(url.endsWith('/orders') ? fs.readFileSync('db/orders') : 'ok');
    });
    process.removeAllListeners('SIGTERM').on('SIGTERM', () => {
      fs.writeFileSync('${signalled}', '');
      setInterval(() => fs.existsSync('${hold}') || server.close(() => process.exit(0)), 20);
    });`,
  });

/** Runs the commands of a block of the guide, on the nodes of `dev up`. Returns their output. */
async function type(block: string): Promise<string> {
  const commands = block
    .replaceAll('host1', 'n1')
    .replaceAll('host2', 'w1')
    .matchAll(/^claudecluster ([^#\n]+)/gm);
  let output = '';
  for (const [, words = ''] of commands) output += (await client.run([...words.trim().split(' '), '--yes'])).stdout;
  return output;
}

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1 });
  client = clientOf(cluster);
  await client.deploy(shop('n1'));
  // DNS keeps leading to the first host.
  const [first] = await hostsOfDomain(cluster, domain, { nodes: cluster.nodes.slice(0, 1) });
  visit = (path) => ask(new URL(path, first?.url).href, first?.agent);
});
afterAll(() => cluster?.stop());

it('a service moves there and back under writes, loses no request and no write, and its old data can be discarded', async () => {
  const acknowledged: string[] = [];
  const failed: string[] = [];

  async function moveUnderWrites(block: string): Promise<string> {
    const over = new AbortController();
    const write = async (): Promise<void> => {
      while (!over.signal.aborted) {
        const id = String(acknowledged.length + failed.length);
        ((await visit(`/order/${id}`)) === 'ok' ? acknowledged : failed).push(id);
      }
    };
    const writing = write();
    try {
      const output = await type(block);
      const before = acknowledged.length;
      await eventually('a write on the new host', () => acknowledged.length > before + 1);
      return output;
    } finally {
      over.abort();
      await writing;
    }
  }
  async function expectAllOrdersOn(nodeId: string): Promise<void> {
    await client.runsOn({ name: 'shop', version: '1.0.0' }, [nodeId]);
    expect(failed).toEqual([]);
    expect((await visit('/orders'))?.trim().split('\n')).toEqual(acknowledged);
  }

  const output = await moveUnderWrites(guideBlock('move.md', 'Move a service to another host'));
  expect(output).toMatch(/^shop runs on w1\. Requests waited .*, and none failed\. Point shop/m);
  await expectAllOrdersOn('w1');
  expect((await client.run(['services', 'move', 'shop', '--to', 'w1'])).stdout).toContain('already on w1');
  expect((await client.run(deployArgs(shop('n1')), 3)).stdout).toContain('set `hosts: [w1]`');

  await moveUnderWrites(guideBlock('move.md', 'Abort, or move back', 2));
  await expectAllOrdersOn('n1');

  const paths = await eventually('both old copies to be set aside', async () => {
    const { json } = await client.run(['snapshots', 'status', 'shop', '--json']);
    const { replacedData } = json.at(-1) as { replacedData: ReplacedData[] };
    return replacedData.every(({ path }) => path !== null) && replacedData.map(({ path }) => path ?? '');
  });
  expect(paths.map((path) => existsSync(path))).toEqual([true, true]);
  await type(guideBlock('move.md', 'Afterwards'));
  expect(paths.filter((path) => existsSync(path))).toEqual([]);
  await expectAllOrdersOn('n1');
});

longer('requests wait during a restore and during its undo', async () => {
  const dir = tempDir('move-snapshots');
  const snapshots = (...words: string[]) => client.run(['snapshots', ...words, '--yes']);
  await snapshots(
    'setup',
    'shop',
    '--repository',
    join(dir, 'repository'),
    '--restore-file',
    join(dir, 'shop.restore'),
  );
  await snapshots('save', 'shop');
  const saved = await visit('/orders');
  expect(await visit('/order/later')).toBe('ok');

  async function visitDuring(...flags: string[]): Promise<string | null> {
    writeFileSync(hold, '');
    const restoring = snapshots('restore', 'shop', ...flags);
    await eventually('the stop', () => existsSync(signalled));
    const answer = visit('/orders');
    rmSync(hold);
    await restoring;
    rmSync(signalled);
    return answer;
  }

  rmSync(signalled, { force: true });
  expect(await visitDuring()).toBe(saved);
  expect(await visitDuring('--undo')).toBe(`${saved}\nlater`);
});

longer('an abort during the stop gives the service back to its host', async () => {
  const orders = await visit('/orders');
  writeFileSync(hold, '');
  await client.run(['services', 'move', 'shop', '--to', 'w1', '--yes', '--detach']);
  await eventually('the stop', async () => (await client.show('shop')).deployment?.action === 'stop');
  const aborting = type(guideBlock('move.md', 'Abort, or move back'));
  await eventually('the revert', async () => (await client.show('shop')).move?.phase === 'reverting');
  rmSync(hold);
  expect(await aborting).toContain('serves again');
  await client.runsOn({ name: 'shop', version: '1.0.0' }, ['n1']);
  expect(await visit('/orders')).toBe(orders);
});

longer('after the loss of the new host, the old copy starts only with consent', async () => {
  const orders = await visit('/orders');
  await client.run(['services', 'move', 'shop', '--to', 'w1', '--yes']);
  expect(await visit('/order/lost')).toBe('ok');
  await eventually(
    'all processes of w1 to end',
    () => processesUsing(join(cluster.dir, 'w1')).map(({ pid }) => killHard(pid)).length === 0,
  );
  await eventually('w1 to be offline', async () => (await client.show('shop')).nodes[0]?.state === 'offline');
  const [remove = '', start = ''] = guideBlock('move.md', 'The new host is lost').split('\n');
  await type(remove);
  expect((await client.run(['services', 'move', 'shop', '--to', 'n1', '--yes'], 3)).stdout).toContain('--accept-loss');
  expect(await type(start)).toContain('is lost');
  expect(await visit('/orders')).toBe(orders);
});
