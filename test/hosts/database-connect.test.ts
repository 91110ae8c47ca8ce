/** A laptop reaches the databases of an image through ssh alone. Each test continues from the one before. */
import { spawn } from 'node:child_process';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type LocalPort, localPortOf } from '../support/database-connect.ts';
import { guideBlock } from '../support/manual.ts';
import { initCluster, waitUntilHealthy } from './support/cluster.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';
import { writeSmallApp } from './support/network-images.ts';
import { deploy, expectCommitted } from './support/services.ts';

const firewall = `table inet firewall { chain in { type filter hook input priority 0; policy drop;
  iif lo accept; ct state established accept; tcp dport 22 accept; }; }\n`;

let fleet: Fleet;
let laptop: Laptop;
let host: Host;
let writing: LocalPort;
let reading: LocalPort;

/** Returns both outputs. */
async function type(script: string, input = ''): Promise<string> {
  const { stdout, stderr } = await laptop.run(['sh', '-c', script], { input });
  return (stdout + stderr).trim();
}
const psql = (url: string, sql: string): Promise<string> => type(`psql '${url}' -wqAt`, sql);

function open(command: string): Promise<LocalPort> {
  const [file, ...args] = laptop.command([...command.trim().split(' '), '--json']);
  return localPortOf(spawn(file, args));
}

async function addOperator(name: string, role: string): Promise<void> {
  const file = await host.ok(['claudecluster', 'operator', 'create', name, '--role', role]);
  await type(`umask 077; cat > ${name}.yaml; claudecluster clusters add ${name} ${name}.yaml --ssh root@host1`, file);
}

beforeAll(async () => {
  const also = ['postgresql', 'redis-server'];
  ({ fleet, laptop } = await startWithLaptop(1, { also, plainDisk: true, privateNetworks: true }));
  [host] = fleet.hosts as [Host];
  await host.ok(['dpkg', '--install', '/packages/this.deb']);
  await initCluster(host);
  await waitUntilHealthy(host, 1);
  await host.ok(['nft', '-f', '-'], { input: firewall });
  expectCommitted(await deploy(host, writeSmallApp(host, 'shop', '1', { database: 'postgres', redis: true })));
  await addOperator('ann', 'operator');
}, 900_000);
afterAll(() => fleet?.stop());

it('one port writes and another only reads, and the audit log has both without their passwords', async () => {
  reading = await open(guideBlock('database.md', 'A graphical client'));
  writing = await open('claudecluster database connect shop');
  const schema = `CREATE TABLE notes AS SELECT 'kept' AS note;
    CREATE FUNCTION wipe() RETURNS void SECURITY DEFINER LANGUAGE sql AS 'DELETE FROM notes'`;
  expect(await psql(writing.url, schema)).toBe('');
  expect(await psql(reading.url, 'SET default_transaction_read_only = off; SELECT wipe()')).toContain('read-only');
  expect(await psql(reading.url, 'TABLE notes')).toBe('kept');
  const audit = await host.ok(['claudecluster', 'audit', 'export']);
  expect(audit).toMatch(/operator\/ann.*database-connect --read-only/);
  expect(audit + (await host.ok(['journalctl']))).not.toMatch(new RegExp(`${reading.password}|${writing.password}`));
});

it("the user's own role logs in with its password", async () => {
  const create = guideBlock('database.md', 'Connect', 2).replace(' -- ', ' --outside -- ');
  await type(create, 'only-for-this-test\n'.repeat(2));
  expect(await psql(`postgresql://analyst:only-for-this-test@127.0.0.1:${writing.port}/app`, 'TABLE notes')).toBe(
    'kept',
  );
});

it('the same URL works after a restart of the database, and of the daemon', async () => {
  for (const unit of ['claudecluster-postgres@shop', 'claudecluster']) {
    await host.ok(['systemctl', 'restart', unit]);
    await expect.poll(() => psql(reading.url, 'TABLE notes'), { timeout: 90_000, interval: 1_000 }).toBe('kept');
  }
  expect(reading.stderr()).toContain('Lost the connection to host1');
});

it('the logs of both databases appear on request', async () => {
  expect(await type('claudecluster logs shop --process postgres')).toMatch(/postgres \| .*cannot execute DELETE/);
  expect(await type('claudecluster logs shop --process redis')).toMatch(/redis \| .*ready to accept connections/i);
  expect(await type('claudecluster logs shop')).not.toMatch(/(postgres|redis) \|/);
});

it('a deployer may not connect', async () => {
  await addOperator('bea', 'deployer');
  expect(await type('claudecluster database connect shop --read-only --cluster bea; echo $?')).toMatch(
    /^1\n.*operator/s,
  );
});

it('a killed client leaves no process on the host', async () => {
  const processes = (): Promise<string> => host.ok(['ps', '-eww', '-o', 'args']);
  expect(await processes()).toContain('--connect');
  await laptop.machine.cutPower();
  await expect.poll(processes, { timeout: 90_000 }).not.toContain('--connect');
});
