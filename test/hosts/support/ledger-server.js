// The application of ledger.ts. It acknowledges an entry once PostgreSQL, Redis, SQLite and a file have it.
import { execFile } from 'node:child_process';
import { appendFileSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { hostname } from 'node:os';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';

const { DATABASE_URL = '', REDIS_URL = '', STATE_DIRECTORY, PORT } = process.env;
const [role] = process.argv.slice(2);

/** @type {(file: string, ...args: string[]) => Promise<string[]>} */
const linesOf = async (file, ...args) =>
  (await promisify(execFile)(file, args, { maxBuffer: 1 << 26 })).stdout.split('\n').filter(Boolean);
/** @type {(statement: string) => Promise<string[]>} */
const postgres = (statement) => linesOf('psql', '-XAtq', '-c', statement, DATABASE_URL);
/** @type {(...words: string[]) => Promise<string[]>} */
const redis = (...words) => linesOf('redis-cli', '-e', '--no-auth-warning', '-u', REDIS_URL, ...words);
const signIn = () => appendFileSync(`${STATE_DIRECTORY}/${role}.log`, `${hostname()}\n`);

async function serve() {
  const sqlite = new DatabaseSync(`${STATE_DIRECTORY}/ledger.db`);
  sqlite.exec('PRAGMA busy_timeout = 5000; PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS entries (id TEXT)');
  await postgres('CREATE TABLE IF NOT EXISTS entries (number SERIAL PRIMARY KEY, id TEXT)');
  mkdirSync('uploads/entries', { recursive: true });

  /** @param {string} id */
  async function add(id) {
    await Promise.all([postgres(`INSERT INTO entries (id) VALUES ('${id}')`), redis('RPUSH', 'entries', id)]);
    sqlite.prepare('INSERT INTO entries VALUES (?)').run(id);
    writeFileSync(`uploads/entries/${id}`, id);
    return hostname();
  }
  const list = async () => ({
    postgres: await postgres('SELECT id FROM entries'),
    redis: await redis('LRANGE', 'entries', '0', '-1'),
    sqlite: sqlite.prepare('SELECT id FROM entries').all().flatMap(Object.values),
    uploads: readdirSync('uploads/entries'),
  });

  createServer(async ({ url = '' }, response) => {
    const id = /^\/add\/([\w-]+)$/.exec(url)?.[1];
    if (url === '/slow') await setTimeout(10_000);
    try {
      response.end(id ? await add(id) : url === '/entries' ? JSON.stringify(await list()) : hostname());
    } catch (thrown) {
      console.error(thrown);
      response.writeHead(500).end();
    }
  }).listen(Number(PORT), '127.0.0.1');
}

if (role === undefined) await serve();
else signIn();
if (role === 'worker') setInterval(signIn, 1_000);
