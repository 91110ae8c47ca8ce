/** Express with PostgreSQL on a server with 512 MB, prepared as install.md says. Each test prints its use of memory. */
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeAll, expect, it } from 'vitest';
import { startMirror } from '../hosts/support/mirror.ts';
import { cached } from '../hosts/support/mirror-files.ts';
import { startSampling, takeMemoryUse } from './support/memory.ts';
import { failedUnits } from './support/observe.ts';
import { useGuest } from './support/user.ts';

const { guest, project, type, deploy, get } = useGuest('amd64', 512);

const manual = readFileSync(new URL('../../docs/operating/install.md', import.meta.url), 'utf8');
const [addSwap = 'false'] = /^fallocate [^`]+/m.exec(manual) ?? [];
const dependencies = { express: '5.1.0', pg: '8.16.3' };
const shop = {
  runtime: 'node 24',
  install: 'npm ci',
  buildMemory: '512M',
  run: 'node server.js',
  database: 'postgres',
  releaseCommand: 'node migrate.js',
  rehearse: ['migrate.js'],
  env: {},
};

function writeProgram(name: string, code: string): void {
  const connect = "const pool = new (require('pg').Pool)({ connectionString: process.env.DATABASE_URL });";
  writeFileSync(join(project, name), `${connect}\n${code}\n`);
}

const writeMigration = (sql: string): void =>
  writeProgram('migrate.js', `pool.query('${sql}').then(() => pool.end());`);

const writeServer = (word: string): void =>
  writeProgram(
    'server.js',
    `const count = async () => (await pool.query('SELECT count(*) FROM orders')).rows[0].count;
    require('express')()
      .get('/', async (_, response) => response.send((await count()) + ' ${word}'))
      .listen(process.env.PORT, '127.0.0.1');`,
  );

beforeAll(async () => {
  const locked = await cached(`lock-${Object.entries(dependencies).flat().join('-')}`, async (dir) => {
    writeFileSync(join(dir, 'package.json'), JSON.stringify({ name: 'shop', dependencies }));
    execFileSync('npm', ['install', '--package-lock-only', '--no-audit', '--silent', '--prefix', dir]);
  });
  cpSync(locked, project, { recursive: true });
  writeServer('orders');
  writeMigration('CREATE TABLE IF NOT EXISTS orders AS SELECT generate_series(1, 10000) AS id');
  const mirror = await startMirror({ projects: [project] });
  shop.env = mirror.env;
  await guest().forward(Number(new URL(mirror.env.npm_config_registry ?? '').port));
  await startSampling(guest());
  return mirror.stop;
});

afterEach(async () => {
  const use = await takeMemoryUse(guest());
  console.log(use);
  expect(use.oomKills).toBe(0);
  expect(await failedUnits(guest())).toBe('');
});

it('setup installs a server with 512 MB, and says what its builds need', async () => {
  expect(await type(['setup', 'root@server', '--yes'])).toContain(`swap, and \`buildMemory: ${shop.buildMemory}\``);
});

it('with swap and `buildMemory`, a first deployment downloads Node.js, installs packages, and creates a database', async () => {
  await guest().sh(addSwap);
  expect(await deploy('1.0.0', shop)).toMatch(/added \d+ packages/);
  expect(await get('/')).toBe('10000 orders');
});

it('a second deployment builds and rehearses a migration beside the application and its database', async () => {
  writeServer('purchases');
  writeMigration('ALTER TABLE orders ADD note text; INSERT INTO orders VALUES (0)');
  const output = await deploy('2.0.0', { ...shop, install: 'npm ci --omit=dev' });
  expect(output).toMatch(/added \d+ packages/);
  expect(output).toMatch(/✓ releaseCommand.*\n.*✓ .* would fit the new schema\n.*✓ 2.0.0 answers.*\n.*✓ 1.0.0 answers/);
  expect(await get('/')).toBe('10001 purchases');
});

it('a snapshot is saved, and its tested copy starts', async () => {
  await type(['snapshots', 'setup', 'shop', '--repository=/var/backups/shop', '--restore-file=../restore', '--yes']);
  await type(['snapshots', 'save', 'shop']);
  expect(await type(['snapshots', 'test', 'shop', '--json'])).toMatch(/"started": ?true/);
  expect(await get('/')).toBe('10001 purchases');
});
