/** `redis: true` in `dev up`. Each test continues from the one before. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { readOrEmpty } from '../../src/base/files.ts';
import { engines } from '../../src/services/databases.ts';
import { type Application, application, type Client, clientOf, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
});
afterAll(() => cluster?.stop());

const cli = 'redis-cli --no-auth-warning -u "$REDIS_URL"';
const fields = {
  redis: true,
  requires: ['REDIS_URL'],
  releaseCommand: ['sh', '-c', `printenv REDIS_URL && ${cli} RPUSH jobs one`],
};
const shop = (version: string, manifest = {}): Application => application('node', version, { manifest });
const shell = async (script: string, service = 'shop'): Promise<string> =>
  (await client.run(['run', service, '--', 'sh', '-c', script])).stdout.trim();
const jobs = (service?: string): Promise<string> => shell(`${cli} LLEN jobs`, service);
const files = (): string => join(cluster.nodes[0]?.base ?? '', 'service-state/shop/.claudecluster-redis');
const serverPid = (): number => Number(readOrEmpty(join(files(), 'redis.pid')));

async function confirm(...words: string[]): Promise<string> {
  const { stdout, stderr } = await client.run([...words, '--yes']);
  return (stdout + stderr).replace(/\s+/g, ' ');
}

it('Redis precedes the migration, and outlasts a rollback to a release without the line', async () => {
  await client.deploy(shop('1.0.0'));
  expect(await confirm('deploy', shop('2.0.0', fields).path)).toContain('gets its own Redis');
  const pid = serverPid();
  expect((await client.run(['logs', 'shop'])).stdout).toContain('redis://default:***@127.0.0.1');
  expect((await client.run(['services'])).stdout).toContain('Redis memory');
  expect(await confirm('rollback', 'shop')).toContain('The Redis server keeps running');
  expect([await jobs(), await shell('echo $DATABASE_URL'), serverPid()]).toEqual(['1', '', pid]);
});

it('Redis restarts after a crash, with its jobs and its URL', async () => {
  const [url, pid] = [await shell('echo $REDIS_URL'), serverPid()];
  expect(pid).toBeGreaterThan(1);
  process.kill(pid, 'SIGKILL');
  await eventually('another server', () => serverPid() > 0 && serverPid() !== pid);
  expect([await shell('echo $REDIS_URL'), await jobs()]).toEqual([url, '1']);
});

it('a rehearsal gets an empty Redis, also beside PostgreSQL', async () => {
  const releaseCommand = ['sh', '-c', `echo "length $(${cli} RPUSH jobs two)"`];
  await client.deploy(shop('3.0.0', { ...fields, releaseCommand, rehearse: true, database: 'postgres' }));
  expect((await client.run(['logs', 'shop'])).stdout.match(/length \d/g)).toEqual(['length 1', 'length 2']);
});

it('a restore brings the jobs back, and a copy gets none', { timeout: 300_000 }, async () => {
  const dir = tempDir('snapshots');
  await confirm('snapshots', 'setup', 'shop', '--repository', join(dir, 'all'), '--restore-file', join(dir, 'file'));
  await confirm('snapshots', 'save', 'shop');
  expect((await client.run(['snapshots', 'test', 'shop'])).stdout).toMatch(/data (and last round )?verified/);
  await shell(`${cli} LPOP jobs`);
  expect(await confirm('snapshots', 'restore', 'shop')).toContain('may run again');
  expect(await jobs()).toBe('2');
  await client.deploy(shop('3.0.0', { ...fields, name: 'copy' }));
  expect(await confirm('snapshots', 'restore', 'copy', '--copy-of', 'shop')).toContain('Redis of shop is not copied');
  expect(await jobs('copy')).toBe('0');
});

it('the parts of both URLs reach every program, lead a rehearsal to its copy, and are masked', {
  timeout: 300_000,
}, async () => {
  const names = engines.flatMap((engine) => engine.connectionVariables);
  const env = Object.fromEntries(names.map((name) => [name.replace('CLAUDECLUSTER_', ''), { expand: `$${name}` }]));
  const psql =
    'PGPASSWORD=$DATABASE_PASSWORD psql -h $DATABASE_HOST -p $DATABASE_PORT -U $DATABASE_USER $DATABASE_NAME -qAtc';
  const redis = 'REDISCLI_AUTH=$REDIS_PASSWORD redis-cli -e -h $REDIS_HOST -p $REDIS_PORT --user $REDIS_USER';
  const visit = (who: string, then = 'true'): string[] => [
    'sh',
    '-ec',
    `echo "${who} has $DATABASE_HOST $DATABASE_PASSWORD $REDIS_PASSWORD"; ${redis} RPUSH visits ${who}
    ${psql} "CREATE TABLE IF NOT EXISTS visits (who text); INSERT INTO visits VALUES ('${who}')"; ${then}`,
  ];
  const manifest = {
    database: 'postgres',
    redis: true,
    env,
    requires: names,
    rehearse: true,
    releaseCommand: visit('job'),
    run: visit('web', 'exec node server.js'),
    health: { exec: ['sh', '-ec', `${psql} 'SELECT 1'; ${redis} PING`] },
    snapshots: { dump: visit('dump') },
  };
  await client.deploy(shop('4.0.0', manifest));
  await confirm('snapshots', 'save', 'shop');
  for (const read of [`${psql} 'TABLE visits'`, `${redis} LRANGE visits 0 -1`])
    expect(await shell(read)).toBe('job\nweb\ndump');
  const { stdout: log } = await client.run(['logs', 'shop']);
  expect(log.match(/job has .*/g)).toHaveLength(2);
  expect(new Set(log.match(/(?<=(?:job|web) has ).*/g))).toEqual(new Set(['127.0.0.1 *** ***']));
});

it('`database rotate` replaces both passwords, and the health check gets the new ones', async () => {
  const [postgresUrl, redisUrl] = (await shell('printenv DATABASE_URL REDIS_URL')).split('\n');
  const { json } = await client.run(['database', 'rotate', 'shop', '--yes', '--json']);
  expect(json.at(-1)).toMatchObject({ service: 'shop', oldPasswords: 'refused' });
  const answers = await shell(`exec 2>&1; psql ${postgresUrl} -c ''; redis-cli -u ${redisUrl} PING; ${cli} PING`);
  expect(answers).toMatch(/password authentication failed.*WRONGPASS.*PONG/s);
});

it('a removal stops Redis and keeps its files', async () => {
  const pid = serverPid();
  expect(await confirm('services', 'remove', 'shop')).toContain(files());
  await eventually('its end', () => !existsSync(`/proc/${pid}`));
  await client.deploy(shop('4.0.0', { redis: true }));
  expect(await jobs()).toBe('2');
});
