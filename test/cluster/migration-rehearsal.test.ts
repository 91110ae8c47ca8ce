/** Rehearses migrations in `dev up`, on a host that is not the leader. Each test continues from the one before. */
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { socketDirectory } from '../../src/services/postgres.ts';
import { application, type Client, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';

let cluster: DevCluster;
let client: Client;

const sql = (text: string): string => `psql "$DATABASE_URL" -Atc "${text}"`;
const lite = (text: string): string =>
  `/usr/bin/python3 -c "import sqlite3; sqlite3.connect('files/notes.db').executescript('${text}')"`;

/** `/` reads `column`, and `/weather` needs a file outside the copy. */
function release(version: string, migration: string, column = 'name', manifest = {}) {
  const app = application('node', version, {
    manifest: {
      ...{ port: undefined, domain: 'shop.localhost', hosts: ['w1'], database: 'postgres', smoke: ['/login'] },
      ...{ data: ['files'], writable: ['tmp'], snapshots: { exclude: ['files/videos'], dump: 'touch files/dumped' } },
      ...{ releaseCommand: 'sh -e db/migrate.sh', rehearse: ['db'], ...manifest },
    },
    before: "import { exec } from 'node:child_process';",
    after: `const pages = ${JSON.stringify({ '/': sql(`SELECT ${column} FROM users`), '/weather': `cat ${cluster.config}` })};
      server.removeAllListeners('request').on('request', ({ url }, response) =>
        exec(pages[url] ?? 'true', (error) => response.writeHead(error ? 500 : 200).end()));`,
  });
  for (const dir of ['db', 'tmp']) mkdirSync(join(app.path, dir));
  writeFileSync(join(app.path, 'db/migrate.sh'), migration);
  return app;
}
const inside = async (script: string): Promise<string> =>
  (await client.run(['run', 'shop', '--', 'sh', '-ec', script])).stdout.trim();
const contents = () => inside(`echo $(ls files/ tmp/) $(${sql('TABLE users')})`);
const hasCopy = (): boolean => existsSync(join(cluster.dir, 'w1/service-snapshots/shop/work'));
let original = '';

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1 });
  client = clientOf(cluster);
  expect((await cluster.cli(['secrets', 'set', 'shop', 'TOKEN', '--yes'], { stdin: 'swordfish' })).code).toBe(0);
  await client.deploy(release('1.0.0', sql('CREATE TABLE IF NOT EXISTS users (name text, mail text)')));
  await inside(`${sql("INSERT INTO users VALUES ('Ann', 'ann@example.com'), ('Anna', 'ann@example.com')")}
    ${sql('SELECT name FROM users')}
    ${lite('CREATE TABLE notes (text); CREATE TABLE tags (text); INSERT INTO notes VALUES (1), (2)')}
    mkdir files/videos; touch files/videos/large files/photo "$(printf 'files/caf\\351')"; mkfifo files/pipe`);
  original = await contents();
}, 300_000);
afterAll(() => cluster?.stop());

it('refuses a migration that breaks the running release, and names what it takes away', async () => {
  const migration = `${sql('ALTER TABLE users DROP name')}; ${lite('DROP TABLE tags; DELETE FROM notes WHERE text = 1')}`;
  const { stdout } = await client.run(deployArgs(release('2.0.0', migration, 'mail')), 3);
  expect(stdout.replace(/[\d.]+( MB|s\.)/g, 'N$1')).toContain(`Rehearsed on a copy of shop's data (N MB):
  ✓ releaseCommand succeeded in Ns. It drops the table files/notes.db:tags. It drops the column users.name. It deletes rows of files/notes.db:notes (1 of 2)
  ✗ 2 of the 3 queries that 1.0.0 has run would fail: INSERT has more expressions than target columns; column "name" does not exist
  ! 1 of the 3 queries that 1.0.0 has run may fail; see \`claudecluster logs shop --job rehearsal\`
  ! users.name is dropped or renamed, which affects 1 query
  ? Its other queries are not judged: SQLite records none
  ✓ 2.0.0 answers / and /login
  ✗ 1.0.0 answers / with 500: visitors would get errors until the switch, and a rollback would not help`);
  expect([await contents(), hasCopy()]).toEqual([original, false]);
});

it('gives the copy files and secrets, but no network, live database, live file or live process', async () => {
  const listener = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  onTestFinished(() => void listener.close());
  await once(listener, 'listening');
  const state = join(cluster.dir, 'w1/service-state/shop');
  const migration = `set -x; [ "$TOKEN" = swordfish ]; ls files/photo files/caf?; rmdir files/videos
    touch files/new tmp/new ${state}/.claudecluster-data/files/absolute; ls files/absolute
    psql -h ${socketDirectory(state)} -c 'DELETE FROM users' || true
    if node -e 'net.connect(${(listener.address() as AddressInfo).port}, "127.0.0.1")'; then exit 1; fi
    if kill -0 ${process.pid} || touch server.js || [ -w ${homedir()} ] || [ -e ${cluster.config} ]; then exit 1; fi`;
  const { json } = await client.run([...deployArgs(release('2.0.1', migration)), '--dry-run', '--json']);
  expect(json).toMatchObject([{ rehearsal: { state: 'passed', nodeId: 'w1' } }]);
  expect(await contents()).toBe(original);
});

longer('shows the output of a failed migration only on the terminal and in the log, and blocks nothing', async () => {
  const summary = join(cluster.dir, 'summary.md');
  const args = [
    ...deployArgs(release('2.0.2', `echo $TOKEN; ${sql('CREATE UNIQUE INDEX ON users (mail)')}`)),
    '--summary',
    summary,
  ];
  const { stderr } = await client.run(args, 3);
  const { stdout: log } = await client.run(['logs', 'shop', '--job', 'rehearsal']);
  for (const text of [stderr, log]) expect([/ann@example/.test(text), /swordfish/.test(text)]).toEqual([true, false]);
  const asJson = await client.run([...args, '--json'], 3);
  for (const text of [asJson.stdout + asJson.stderr, readFileSync(summary, 'utf8')])
    expect([/ann@example/.test(text), /fails on the copy/.test(text)]).toEqual([false, true]);
});

longer('gives the text of a failing query only to the terminal and the log', async () => {
  const args = deployArgs(release('2.0.8', sql('ALTER TABLE users DROP mail')));
  const { stdout, stderr } = await client.run(args, 3);
  expect(stdout).toMatch(/✓ 1.0.0 answers.*its queries since \d{4}-.*Manual queries/s);
  const asJson = await client.run([...args, '--json'], 3);
  const { stdout: log } = await client.run(['logs', 'shop', '--job', 'rehearsal']);
  const outputs = [stderr, log, stdout, asJson.stdout + asJson.stderr];
  expect(outputs.map((text) => text.includes('INSERT INTO users'))).toEqual([true, true, false, false]);
});

longer('refuses a new release that fails, and does not judge a page that failed before', async () => {
  const { stdout } = await client.run(deployArgs(release('2.0.3', '', 'nmae', { smoke: ['/weather'] })), 3);
  expect(stdout).toMatch(/✗ 2.0.3 answers \/ with 500\n.*2.0.3 answers \/weather with 500: not judged.*\n.*✓ 1.0.0/);
});

longer('says that an external database cannot be rehearsed', async () => {
  const external = { database: undefined, env: { DATABASE_URL: 'postgres://db.invalid/shop' } };
  for (const app of [release('2.0.4', '', 'name', external), release('2.0.5', 'psql -h 127.0.0.1 -p 1')])
    expect((await client.run(deployArgs(app), 3)).stdout).toMatch(
      /external database.*cannot be rehearsed.*--skip-rehearsal/s,
    );
});

longer('refuses a copy that does not fit on the disk', async () => {
  await inside('truncate -s 8T files/sparse');
  const { stdout } = await client.run(deployArgs(release('2.0.6', '')), 3).finally(() => inside('rm files/sparse'));
  expect(stdout).toMatch(/the copy needs \d+ MB.*--skip-rehearsal/s);
});

longer('deletes the copy when its client has gone', async () => {
  const interrupt = new AbortController();
  const deployed = cluster.cli(deployArgs(release('2.0.7', 'sleep 600')), { signal: interrupt.signal });
  await eventually('the copy', hasCopy);
  interrupt.abort();
  await expect(deployed).rejects.toThrow('aborted');
  await eventually('the end of the copy', () => !hasCopy());
});

longer('deploys after a good rehearsal, and rehearses neither unchanged paths nor a rollback', async () => {
  const migration = sql('ALTER TABLE users ADD IF NOT EXISTS age int');
  const summary = join(cluster.dir, 'summary.md');
  await client.run([...deployArgs(release('3.0.0', migration, 'age')), '--summary', summary]);
  expect(readFileSync(summary, 'utf8')).toContain('✓ 1.0.0 answers / and /login');
  expect((await client.run(deployArgs(release('3.0.1', migration)))).stdout).toContain('nothing has changed in db');
  expect((await client.run(['rollback', 'shop', '--yes'])).stdout).not.toMatch(/rehears/i);
});

longer('counts no query of an earlier release or of afterCommand, and each one after the deployment', async () => {
  await client.deploy(release('4.0.0', '', 'name', { afterCommand: sql('SELECT mail FROM users') }));
  await inside(sql('SELECT name FROM users; SELECT max(age) FROM users'));
  const drop = release('5.0.0', sql('ALTER TABLE users DROP mail'));
  expect((await client.run(deployArgs(drop))).stdout).toContain('✓ Both queries that 4.0.0 has run');
});
