/** A migration waits for a lock in a real PostgreSQL. Each test continues from the one before. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { clientVariables } from '../../src/services/postgres.ts';
import { application, type Client, clientOf, deployArgs, eventually, type Variant } from '../support/applications.ts';
import { spawnCli } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
import { psql } from '../support/postgres.ts';

let cluster: DevCluster;
let client: Client;
let state: string;

/** Only its pages need the database. */
const release = (version: string, manifest: Variant['manifest'], start = ''): string[] =>
  deployArgs(
    application('node', version, {
      manifest: { port: undefined, domain: 'shop.localhost', database: 'postgres', ...manifest },
      before: `import * as programs from 'node:child_process'; ${start}`,
      after: `server.removeAllListeners('request').on('request', (request, response) => {
        if (request.url === '/healthz') response.end();
        else programs.execFile('psql', ['-c', 'TABLE orders'], (error) => response.writeHead(error ? 500 : 200).end());
      });`,
    }),
  );
const migrates = (...statements: string[]) => ({
  releaseCommand: ['psql', ...statements.flatMap((sql) => ['-c', sql])],
});
const addColumn = 'ALTER TABLE orders ADD IF NOT EXISTS note text';
const outliveClient = 'SET client_connection_check_interval = 0';
const waiting = (): number => Number(psql(state, 'SELECT count(*) FROM pg_locks WHERE NOT granted'));

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
  state = join(cluster.nodes[0]?.base ?? '', 'service-state/shop');
  await client.run(release('1.0.0', migrates('CREATE TABLE orders AS SELECT 1 AS id FROM generate_series(1, 2)')));
});
afterAll(() => cluster?.stop());

/** Returns the pid of a transaction that stays open until the test ends. */
async function holdLock(): Promise<number> {
  const session = spawn('psql', ['-qAt'], { env: { ...process.env, ...clientVariables(state) } });
  onTestFinished(() => void session.kill());
  session.stdin.write('BEGIN; LOCK orders IN ROW EXCLUSIVE MODE; SELECT pg_backend_pid();\n');
  return Number(String(await once(session.stdout, 'data')));
}

function startDeploy(args: string[]) {
  const child = spawnCli(args, { config: cluster.config });
  const closed = once(child, 'close');
  let output = '';
  child.stdout?.on('data', (chunk) => {
    output += chunk;
  });
  return {
    shows: (text: string): Promise<string> => eventually(text, () => output.includes(text) && output),
    async ends(code: number): Promise<string> {
      expect((await closed)[0], output).toBe(code);
      return output;
    },
  };
}

async function runAdvice(output: string, label: string): Promise<void> {
  const [, words = '', sql = ''] = new RegExp(`${label}: claudecluster (.*) '(.*)'`).exec(output) ?? [];
  await client.run([...words.split(' '), sql]);
}

it('deploy names the holder of a lock, and an abort ends the statement and names its invalid index', async () => {
  const pid = await holdLock();
  const deploy = startDeploy(release('2.0.0', migrates('CREATE INDEX CONCURRENTLY "by id" ON orders (id)')));
  await deploy.shows(`1 query waits for a lock. The holder is pid ${pid}, which began`);
  await client.run(['deployments', 'abort', 'shop']);
  const report = await deploy.ends(4);
  expect(waiting()).toBe(0);
  expect(report).toContain('The index public."by id" is invalid');
  expect(report).not.toMatch(/served throughout|go(es)? on/);
  await runAdvice(report, 'To end the holder');
  await runAdvice(report, 'create it again');
  expect(psql(state, 'SELECT count(*) FROM pg_index WHERE NOT indisvalid')).toBe('0');
});

longer('an abort says "served throughout" if no query has waited', async () => {
  const deploy = startDeploy(release('2.0.1', migrates("SELECT 'begun'", 'SELECT pg_sleep(600)')));
  await deploy.shows('begun');
  await client.run(['deployments', 'abort', 'shop']);
  expect(await deploy.ends(4)).toContain('not touched, served throughout');
});

longer('an afterCommand continues when the holder has ended', async () => {
  await holdLock();
  const deploy = startDeploy(release('2.0.2', { afterCommand: ['psql', '-c', addColumn] }));
  await deploy.shows('To stop the job');
  await runAdvice((await client.run(['deployments', 'show', 'shop'])).stdout, 'To end the holder');
  expect(await deploy.ends(0)).toContain('1 query waited for a lock during the afterCommand');
});

longer("a statement that outlives its job's own timeout is named", async () => {
  await holdLock();
  const releaseCommand = ['timeout', '5', ...migrates(outliveClient, addColumn).releaseCommand];
  const { stdout } = await client.run(release('2.0.3', { releaseCommand, smoke: 'off' }), 4);
  expect(waiting()).toBe(1);
  await runAdvice(stdout, 'To end it');
  await eventually('the end of the statement', () => waiting() === 0);
});

longer('an abort with an external database warns about its statements, and about pages that time out', async () => {
  const blog = { name: 'blog', domain: 'blog.localhost', database: undefined, env: clientVariables(state) };
  await client.run(release('1.0.0', blog));
  await holdLock();
  const deploy = startDeploy(release('2.0.0', { ...blog, ...migrates(outliveClient, addColumn) }));
  await eventually('the migration to wait', () => waiting() === 1);
  await client.run(['deployments', 'abort', 'blog']);
  const report = await deploy.ends(4);
  expect(report).toContain('external database, its statements may go on');
  expect(report).toMatch(/Warning: blog is failing after the migration: GET \/ got no response.*wait for a lock/);
  expect(report).not.toContain('served throughout');
});

longer('an invalid index in another database is named after a failure, and after a retry that skips it', async () => {
  psql(state, 'CREATE DATABASE queue;\n\\c queue\nCREATE TABLE jobs AS SELECT 1 AS id FROM generate_series(1, 2)');
  const releaseCommand = ['psql', 'queue', '-c', 'CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS one ON jobs (id)'];
  const args = release('2.0.4', { releaseCommand });
  expect((await client.run(args, 4)).stdout).toContain('The index public.one is invalid');
  await runAdvice((await client.run(args)).stdout, 'create it again');
});

longer('a release and a job that get no connection get advice', async () => {
  psql(state, 'ALTER ROLE app CONNECTION LIMIT 0', 'postgres');
  const connect = "if (programs.spawnSync('psql', ['-c', ''], { stdio: 'inherit' }).status) process.exit(1);";
  expect((await client.run(release('3.0.0', {}, connect), 4)).stdout).toMatch(/max_connections.*overlap: false/s);
  expect((await client.run(release('3.0.1', migrates(addColumn)), 4)).stdout).toContain('max_connections');
});
