/** Secrets as an operator uses them, on one voter and two workers. Each test continues from the one before. */
import { createHash, randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { quietly } from '../../src/base/files.ts';
import {
  application,
  type Client,
  clientOf,
  deployArgs,
  eventually,
  get,
  instanceProcesses,
} from '../support/applications.ts';
import { cliOk } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { killHard, processesUsing } from '../support/processes.ts';

/** Every value contains this. */
const marker = randomBytes(12).toString('hex');
const first = `first-${marker}`;
const largest = marker.padEnd(32 * 1024, 'x');
const second = `-----BEGIN KEY-----\n"$HOME" \\ ${marker}\n-----END KEY-----\n`;

let cluster: DevCluster;
let client: Client;
let nodeIds: string[];
let app: ReturnType<typeof application>;

/** It prints its secret, responds with its hash, and crashes on a host that the secret names. */
const shop = (version: string, hosts: string[]) =>
  application('node', version, {
    manifest: {
      hosts,
      requires: ['TOKEN'],
      releaseCommand: ['node', '-p', '"migrating with " + process.env.TOKEN'],
    },
    before: `import { createHash } from 'node:crypto';
      const token = process.env.TOKEN;
      console.log('token: ' + token);
      if (process.cwd().includes('/' + token.split(':')[0] + '/services/')) throw new Error('rejected ' + token);`,
    after: `server.removeAllListeners('request').on('request', (_, response) =>
      response.end(createHash('sha256').update(token + (process.env.EXTRA ?? '')).digest('hex')));`,
  });

async function set(stdin: string, code = 0, args = ['TOKEN']): Promise<string> {
  const result = await cluster.cli(['secrets', 'set', 'shop', ...args, '--yes'], { stdin, cwd: app.path });
  const output = result.stdout + result.stderr;
  expect(result.code, output).toBe(code);
  expect(output).not.toContain(marker);
  return output;
}

async function expectValue(value: string, hosts: string[], version = app.version): Promise<void> {
  const urls = await client.runsOn({ name: 'shop', version }, hosts);
  expect(await Promise.all(urls.map(get))).toEqual(hosts.map(() => createHash('sha256').update(value).digest('hex')));
}

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 2 });
  client = clientOf(cluster);
  nodeIds = cluster.nodes.map(({ nodeId }) => nodeId);
  app = shop('1.0.0', nodeIds.slice(0, 2));
});
afterAll(() => cluster?.stop());

it('a secret that is set before the first deployment reaches the migration and the application', async () => {
  await set(`${first}\r\n`);
  expect((await client.run(deployArgs(app))).stdout).toContain('migrating with ***');
  await expectValue(first, nodeIds.slice(0, 2));
});

it('a changed secret with several lines reaches every host', async () => {
  await set(second);
  await expectValue(second, nodeIds.slice(0, 2));
});

it('a value that fails on either host is reverted on both, and does not block the release', async () => {
  for (const nodeId of nodeIds.slice(0, 2)) {
    expect(await set(`${nodeId}:${marker}`, 4)).toContain('rejected ***');
    await expectValue(second, nodeIds.slice(0, 2));
  }
  expect((await client.show('shop')).releases).toMatchObject([{ role: 'current', blocked: null }]);
});

it('a new host gets the secrets from a host that has them', async () => {
  app = shop('1.1.0', nodeIds);
  await client.deploy(app);
  await expectValue(second, nodeIds);
});

it('a stopped service starts with the secrets that were set meanwhile, and a rollback keeps them', async () => {
  await client.run(['stop', 'shop', '--yes']);
  await set(`TOKEN=${first}\nEXTRA=${largest}\n`, 0, ['--from', '-']);
  expect((await client.show('shop')).stopped).toBe(true);
  await client.run(['start', 'shop', '--yes']);
  await expectValue(first + largest, nodeIds);
  await client.run(['rollback', 'shop', '--yes']);
  await expectValue(first + largest, nodeIds, '1.0.0');
});

it('a host that has lost its secrets does not run without them, and `start` delivers them again', async () => {
  const nodeId = nodeIds[2] ?? '';
  rmSync(join(cluster.dir, nodeId, 'services/shop/data/secrets'), { recursive: true });
  for (const { pid } of instanceProcesses(cluster, nodeId, 'shop')) killHard(pid);
  await eventually('the host to report it', async () =>
    (await client.show('shop')).nodes.some(({ reason }) => reason.includes('claudecluster start shop')),
  );
  await client.run(['start', 'shop', '--yes']);
  await expectValue(first + largest, nodeIds, '1.0.0');
});

it('a secret can be removed, unless the release requires it', async () => {
  expect((await client.run(['secrets', 'remove', 'shop', 'TOKEN', '--yes'], 3)).stdout).toContain('TOKEN');
  await client.run(['secrets', 'remove', 'shop', 'EXTRA', '--yes']);
  await expectValue(first, nodeIds, '1.0.0');
});

it('no value appears in the store, a backup, the audit log, a log or an argument', async () => {
  await cliOk(['backup', 'save', '--config', join(cluster.dir, 'n1/config.yaml')]);
  const logs = (await client.run(['logs', 'shop'])).stdout;
  const list = (await client.run(['secrets', 'list', 'shop'])).stdout;
  expect(logs).toContain('token: ***');
  expect(list).toMatch(/^KEY +SET +BY\nTOKEN .*\n$/);
  expect([logs, list, ...processesUsing(cluster.dir).flatMap(({ argv }) => argv)].join()).not.toContain(marker);

  const withName: string[] = [];
  const withValue: string[] = [];
  for (const entry of readdirSync(cluster.dir, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name);
    // A temporary file may be gone by now.
    quietly(() => {
      const content = entry.isFile() ? readFileSync(path) : Buffer.alloc(0);
      if (content.includes('TOKEN')) withName.push(path);
      if (content.includes(marker)) withValue.push(path);
    });
  }
  expect(withValue).toEqual([]);
  // The search finds the name, so it would have found a value.
  for (const place of ['/wal/', '/backups/', '/audit/']) expect(withName.join('\n')).toContain(place);
});

it('a removed service leaves no secrets to a new one of the same name', async () => {
  await client.run(['services', 'remove', 'shop', '--yes']);
  await eventually('the hosts to delete the service', () =>
    cluster.nodes.every(({ base }) => !readdirSync(join(base, 'services')).includes('shop')),
  );
  expect((await client.run(deployArgs(app), 3)).stdout).toContain('TOKEN');
});
