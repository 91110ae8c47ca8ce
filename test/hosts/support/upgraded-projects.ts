/** The projects that last-release.test.ts deploys from its laptop. All but `admin` have two editions. */
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { layerEntriesMin } from '../../../src/release/choose-layers.ts';
import { generateOnce } from '../../apps/support/project.ts';
import { createUsers, writeImageShop } from '../../support/image-shop.ts';
import { programFiles } from '../../support/images.ts';
import { behindProxy } from './domains.ts';
import type { Host } from './host.ts';
import type { Laptop } from './laptop.ts';
import type { Mirror } from './mirror.ts';
import { nativeAddon } from './native-addon.ts';
import { type App, type AppOptions, writeApp } from './services.ts';

export type Edition = 1 | 2;

export const redis = 'redis-cli --no-auth-warning -u "$REDIS_URL"';

const orders = 'CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY)';
const tableOfNumbers = (name: string): string => `CREATE TABLE IF NOT EXISTS ${name} (id integer PRIMARY KEY)`;

/** Each order is also a job in Redis, which a worker ships. A scheduled job records each minute. */
const manifest = {
  install: 'npm ci --no-audit',
  database: 'postgres',
  data: ['uploads'],
  redis: true,
  releaseCommand: ['psql', '-c', [orders, ...['shipped', 'minutes'].map(tableOfNumbers)].join(';')],
  processes: { worker: { run: 'sh worker.sh' } },
  schedule: {
    tick: {
      at: '* * * * *',
      run: ['psql', '-c', 'INSERT INTO minutes VALUES (floor(extract(epoch FROM now()) / 60))'],
    },
  },
};

/** A job leaves the queue only after its row is written. */
const worker = `
  while :; do
    id=$(${redis} LINDEX jobs 0 | grep -x '[0-9]*[0-9]') || { sleep 0.5; continue; }
    psql -qc "INSERT INTO shipped VALUES ($id) ON CONFLICT DO NOTHING" && ${redis} LREM jobs 1 "$id" >/dev/null
  done`;

/**
 * A POST is answered after it has become a row, a line in a file and a job. /sql/QUERY uses the process's
 * own URL. Like a pool, eight lanes limit the connections when the requests that a move has held arrive at once.
 */
const last = `
  import { execFile } from 'node:child_process';
  const [psql] = fs.readdirSync('/usr/lib/postgresql').map((major) => '/usr/lib/postgresql/' + major + '/bin/psql');
  const [routes] = server.listeners('request');
  const lanes = Array(8).fill(Promise.resolve());
  const inLane = (work) => lanes.push(lanes.shift().then(() => new Promise(work)));
  server.off('request', routes).on('request', (request, response) => {
    const query = (sql, then) => inLane((done) =>
      execFile(psql, [process.env.DATABASE_URL, '-qAtc', sql], (error, rows, why) =>
        done(void (error ? response.writeHead(500).end(why) : then(rows)))));
    if (request.url === '/lodash') return response.end(JSON.parse(fs.readFileSync('node_modules/lodash/package.json')).version);
    if (request.url === '/token') return response.end(process.env.TOKEN);
    if (request.url === '/receipts') return response.end(fs.readFileSync('uploads/receipts'));
    if (request.url.startsWith('/sql/')) return query(decodeURI(request.url.slice(5)), (rows) => response.end(rows));
    if (request.method !== 'POST') return routes(request, response);
    const enqueue = (id, then) =>
      execFile('redis-cli', ['--no-auth-warning', '-u', process.env.REDIS_URL, 'RPUSH', 'jobs', id.trim()], (_, length, why) =>
        Number(length) > 0 ? then() : response.writeHead(500).end(length + why));
    query('INSERT INTO orders DEFAULT VALUES RETURNING id', (id) => enqueue(id, () => {
      fs.appendFileSync('uploads/receipts', id);
      routes(request, response);
    }));
  });`;

/** The application starts only on Node.js 24, and answers /native with the version that its module was built for. */
const loadNativeModule = `
  const native = { exports: {} };
  process.dlopen(native, 'native/addon.node');
  const [others] = server.listeners('request');
  server.off('request', others).on('request', (request, response) =>
    request.url === '/native' ? response.end(String(native.exports.builtFor)) : others(request, response));`;

/** Writes the Node.js example with a native module into the directory of its name on the laptop. */
async function writeNativeApp(laptop: Laptop, host: Host, domain: string, options: AppOptions): Promise<App> {
  const app = writeApp(host, behindProxy(domain, { ...options, last: [options.last, loadNativeModule].join('\n') }));
  const dir = join(laptop.home, app.name);
  cpSync(join(host.root, app.dir), dir, { recursive: true });
  cpSync(await nativeAddon(24), join(dir, 'native/addon.node'));
  return app;
}

/** It has no build, so its native module needs the Node.js of the package. */
export async function writeAdmin(laptop: Laptop, host: Host): Promise<App> {
  const fields = { redis: true, routes: { '/token': 'shop' }, access: { password: 'LOGIN' } };
  const app = await writeNativeApp(laptop, host, 'admin.test', { manifest: fields });
  await laptop.own();
  return app;
}

/** lodash has enough files for a layer. The editions differ in it, so a rollback needs the older layer. */
export const lodashOf = { 1: '4.17.20', 2: '4.17.21' };

/** The host installs Node.js and lodash from the mirror. */
export async function writeShop(laptop: Laptop, host: Host, edition: Edition, mirror: Mirror): Promise<App> {
  const app = await writeNativeApp(laptop, host, 'shop.test', { manifest, last });
  const dir = join(laptop.home, 'shop');
  writeFileSync(join(dir, 'worker.sh'), worker);
  await addLodash(dir, lodashOf[edition], mirror);
  await laptop.own();
  return app;
}

async function addLodash(dir: string, lodash: string, mirror: Mirror): Promise<void> {
  const locked = await generateOnce(`npm init --yes && npm install --package-lock-only --save-exact lodash@${lodash}`);
  await mirror.addProject(locked);
  cpSync(join(locked, 'package-lock.json'), join(dir, 'package-lock.json'));
  const file = join(dir, 'package.json');
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), dependencies: { lodash } }));
}

export const scriptOf = (edition: Edition): string => `/assets/main-5f3a9c0${edition}.js`;

export async function writeBlog(laptop: Laptop, edition: Edition): Promise<void> {
  const dir = join(laptop.home, 'blog');
  const fields = ['name: blog', 'static: public', 'assets: {/assets: public/assets}', 'domain: blog.test', 'soak: 1s'];
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(join(dir, 'public/assets'), { recursive: true });
  writeFileSync(join(dir, 'claudecluster.yaml'), fields.join('\n'));
  writeFileSync(join(dir, 'public/index.html'), `blog ${edition}\n`);
  writeFileSync(join(dir, 'public', scriptOf(edition)), `show(${edition});\n`);
  await laptop.own();
}

/** A POST is answered after it has become a row in SQLite. */
const notesServer = `
  const db = new (require('node:sqlite').DatabaseSync)('/var/lib/shop/notes.db');
  db.exec('PRAGMA busy_timeout = 30000');
  const server = require('node:http').createServer(async (request, response) => {
    const body = await require('node:stream/consumers').text(request);
    if (request.url === '/count') return response.end(String(db.prepare('SELECT count(*) AS n FROM notes').get().n));
    if (request.url === '/port') return response.end(process.env.PORT);
    if (request.method === 'POST') db.prepare('INSERT INTO notes VALUES (?)').run(body);
    response.end('notes ' + process.env.EDITION + '\\n' + body);
  });
  server.keepAliveTimeout = 125_000;
  server.listen(process.env.PORT, '127.0.0.1');
  process.on('SIGTERM', () => server.close(() => process.exit(0)));`;

/** Writes an image with a layer, PostgreSQL, SQLite and the host's Node.js. Its second edition has `image.port`. */
export async function writeNotes(laptop: Laptop, host: Host, edition: Edition): Promise<void> {
  const dir = join(laptop.home, 'notes');
  mkdirSync(dir, { recursive: true });
  const image = { archive: 'shop.tar', ...(edition === 2 && { port: 80 }) };
  writeImageShop(dir, {
    version: `${edition}`,
    migration: createUsers,
    manifest: { name: 'notes', domain: 'notes.test', image },
    systemFiles: layerEntriesMin,
    files: [
      ...programFiles(join(host.root, 'usr/lib/claudecluster/node')),
      { path: 'app/server.js', content: notesServer },
      { path: 'app/serve.sh', content: 'mkdir /tmp/started; exec node server.js' },
    ],
  });
  await laptop.own();
}
