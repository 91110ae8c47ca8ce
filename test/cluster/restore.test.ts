/** Restores in a second cluster of `dev up`, from the restore file alone. Each test continues from the one before. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { domainPki } from '../../src/daemon/certificates/domain-pki.ts';
import { validFor } from '../../src/deploy/domains/certificates/voter-keys.ts';
import { application, type Client, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { proxyPort } from '../support/domains.ts';
import { killHard, processesUsing } from '../support/processes.ts';
import { send } from '../support/proxy.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;
let ca: string;

const dir = tempDir('restore');
const file = (name: string): string => join(dir, name);
const domain = 'shop.test';
const linesOf = (name: string): string[] =>
  existsSync(file(name)) ? readFileSync(file(name), 'utf8').trim().split('\n') : [];

/** It logs each start with its data. The file `crash` ends it, and `hold` delays its start. */
const shop = (version: string, host: string) =>
  application('node', version, {
    before: `import * as fs from 'node:fs';
      fs.appendFileSync('${file('starts')}', '${version} on ' + fs.readFileSync('db/orders'));
      if (fs.existsSync('${file('crash')}')) process.exit(1);
      while (fs.existsSync('${file('hold')}')) await new Promise((resolve) => setTimeout(resolve, 100));`,
    manifest: {
      domain,
      port: undefined,
      run: undefined,
      health: undefined,
      hosts: [host],
      data: ['db'],
      requires: ['TOKEN'],
      releaseCommand: ['sh', '-c', `echo data-${version} | tee db/orders >> ${file('migrations')}`],
      processes: {
        web: { run: 'node server.js', health: '/healthz' },
        mail: { run: ['sh', '-c', `echo ${version} >> ${file('worker')}; exec sleep 3600`] },
      },
      schedule: { bill: { at: '@yearly', run: 'true' } },
    },
  });
const snapshots = (verb: string, args: string[] = [], code = 0) =>
  client.run(['snapshots', verb, 'shop', '--yes', ...args], code);
const page = async (): Promise<string> => {
  const port = proxyPort(cluster.nodes[0]?.base ?? '');
  return (await send({ host: '127.0.0.1', port, servername: domain, headers: { host: domain }, ca })).body;
};

async function startCluster(options: { workers?: number; dir?: string }): Promise<void> {
  cluster = await startDevCluster({ nodes: 1, startMs: 180_000, ...options });
  client = clientOf(cluster);
}

beforeAll(async () => {
  await startCluster({ workers: 1 });
  expect((await cluster.cli(['secrets', 'set', 'shop', 'TOKEN', '--yes'], { stdin: 'swordfish' })).code).toBe(0);
  await client.deploy(shop('1.0.0', 'w1'));
  const validity = validFor(100, Date.now());
  const authority = await domainPki.createVoterKey('local', validity);
  const { chain, privateKey } = await domainPki.signLocal(authority, domain, validity);
  ca = authority.certificate;
  writeFileSync(file('own.pem'), chain + privateKey);
  await client.run(['domains', 'import', domain, '--cert', file('own.pem')]);
  await snapshots('setup', ['--repository', file('repository'), '--restore-file', file('shop.restore')]);
  await snapshots('save');
  await cluster.stop();
  for (const name of ['worker', 'migrations']) rmSync(file(name));
  await startCluster({});
}, 600_000);
afterAll(() => cluster?.stop());

it('a host of another name serves the domain with its certificate, and workers and schedules wait', async () => {
  await snapshots('restore', ['--from', file('shop.restore')]);
  expect(await page()).toContain('1.0.0');
  expect((await client.run(['services'])).stdout).toContain('snapshots resume shop');
  await client.run(['jobs', 'run', 'shop', 'bill'], 3);
  await snapshots('save');
  expect([linesOf('worker'), linesOf('migrations')]).toEqual([[], []]);
  await snapshots('resume');
  await eventually('the worker to start', () => linesOf('worker').length > 0);
  await client.runsOn({ name: 'shop', version: '1.0.0' }, ['n1']);
  await client.run(['jobs', 'run', 'shop', 'bill']);
});

it('a manifest that names the old host is told the new one', async () => {
  const { stdout, stderr } = await client.run(deployArgs(shop('2.0.0', 'w1')), 3);
  expect(stdout + stderr).toContain('hosts: [n1]');
});

it('after a failed health check, no other release sees the restored data, and an undo swaps back', async () => {
  await client.deploy(shop('2.0.0', 'n1'));
  writeFileSync(file('crash'), '');
  rmSync(file('starts'));
  expect((await snapshots('restore', [], 5)).stdout).toContain('snapshots restore shop --undo');
  expect((await client.run(['services'])).stdout).toContain('--undo');
  rmSync(file('crash'));
  await snapshots('restore', ['--undo']);
  expect([...new Set(linesOf('starts'))]).toEqual(['1.0.0 on data-1.0.0', '2.0.0 on data-2.0.0']);
  expect(await page()).toContain('2.0.0');
});

it('a restore keeps commands out, and continues after all processes of the only server were killed', async () => {
  writeFileSync(file('hold'), '');
  rmSync(file('starts'));
  const restoring = cluster.cli(['snapshots', 'restore', 'shop', '--yes']);
  await eventually('the start', () => linesOf('starts').length > 0);
  await client.run(['run', 'shop', '--', 'true'], 3);
  await snapshots('save', [], 3);
  await eventually(
    'all processes to end',
    () => processesUsing(cluster.dir).map(({ pid }) => killHard(pid)).length === 0,
  );
  await restoring.catch(() => null);
  rmSync(file('hold'));
  await startCluster({ dir: cluster.dir });
  await snapshots('status');
  expect((await client.show('shop')).restore?.phase).toBe('restored');
  expect([...new Set(linesOf('starts'))]).toEqual(['1.0.0 on data-1.0.0']);
  expect(await page()).toContain('1.0.0');
});

it('a removed service is restored from its restore file', async () => {
  await client.run(['services', 'remove', 'shop', '--keep-data', '--yes']);
  await snapshots('restore', ['--from', file('shop.restore')]);
  expect(await page()).toContain('1.0.0');
  await snapshots('discard');
});

it('a bare server starts nothing with --no-start, also after a restart or a failed start, until `start` serves the domain', async () => {
  const inShop = async (script: string): Promise<string> =>
    (await client.run(['run', 'shop', '--', 'sh', '-ec', script])).stdout;
  await cluster.stop();
  for (const name of ['starts', 'worker']) rmSync(file(name), { force: true });
  await startCluster({});
  const [newest] = JSON.parse((await snapshots('list', ['--from', file('shop.restore'), '--json'])).stdout).snapshots;
  const { stdout } = await snapshots('restore', [newest.id, '--from', file('shop.restore'), '--no-start']);
  expect(stdout).toContain(`point the DNS records of ${domain} to`);
  await eventually(
    'all processes to end',
    () => processesUsing(cluster.dir).map(({ pid }) => killHard(pid)).length === 0,
  );
  await startCluster({ dir: cluster.dir });
  await inShop('echo $TOKEN > db/orders');
  expect((await client.run(['services'])).stdout).toContain('restored with --no-start');
  expect(linesOf('starts')).toEqual([]);

  writeFileSync(file('crash'), '');
  await client.run(['start', 'shop', '--yes'], 4);
  rmSync(file('crash'));
  expect(await inShop('cat db/orders')).toBe('swordfish\n');
  await client.run(['start', 'shop', '--yes']);
  expect(await page()).toContain('1.0.0');
  expect([linesOf('starts').at(-1), linesOf('worker')]).toEqual(['1.0.0 on swordfish', []]);
});
