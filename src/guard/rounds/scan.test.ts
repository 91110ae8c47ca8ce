import {
  appendFileSync,
  chmodSync,
  mkdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { expect, it } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { scanFiles, scanSqlite, stampDirectory } from './scan.ts';

function createState() {
  const state = tempDir('state');
  const at = (path: string): string => join(state, path);
  for (const dir of ['uploads/größe', 'cache']) mkdirSync(at(dir), { recursive: true });
  writeFileSync(at('uploads/größe/picture'), 'a picture');
  return { state, at, scan: () => scanFiles(state, ['cache'], 0) };
}

type Change = (at: (path: string) => string) => void;

it.each<[string, Change]>([
  ['more bytes', (at) => appendFileSync(at('uploads/größe/picture'), '!')],
  ['a deletion', (at) => rmSync(at('uploads/größe/picture'))],
  ['a renamed directory', (at) => renameSync(at('uploads/größe'), at('uploads/size'))],
  ['an empty directory', (at) => mkdirSync(at('new'))],
  ['another mode', (at) => chmodSync(at('uploads'), 0o711)],
  ['a name that is not UTF-8', (at) => writeFileSync(Buffer.concat([Buffer.from(at('x')), Buffer.of(0xff)]), '')],
])('the scan of files notices %s', async (_, change) => {
  const { at, scan } = createState();
  const before = await scan();
  change(at);
  expect((await scan()).stamp).not.toBe(before.stamp);
});

it('the scan ignores excluded files, and everything behind a link', async () => {
  const { state, at, scan } = createState();
  const outside = tempDir('outside');
  mkdirSync(join(outside, 'inner'));
  symlinkSync(outside, at('link'));
  const before = await scan();
  for (const file of [at('cache/page'), join(outside, 'inner/file')]) writeFileSync(file, 'new');
  expect(await scan()).toEqual(before);
  expect(await stampDirectory(state, 'link/inner')).toBeNull();
  expect(scanSqlite(state, ['link/inner/file']).bytes).toBe(0);
});

it('a write to SQLite changes only its own stamp, and a reader changes none', async () => {
  const { state, at, scan } = createState();
  const path = 'uploads/größe/läden.db';
  const run = (sql: string): DatabaseSync => {
    const database = new DatabaseSync(at(path));
    database.exec(sql);
    return database;
  };
  run('PRAGMA journal_mode = WAL; CREATE TABLE orders (id)').close();
  const [files, sqlite] = [await scan(), scanSqlite(state, [path])];
  expect(files.sqlite).toEqual([path]);
  using _reader = run('SELECT * FROM orders');
  expect([await scan(), scanSqlite(state, [path])]).toEqual([files, sqlite]);
  using _writer = run('INSERT INTO orders VALUES (1)');
  expect(await scan()).toEqual(files);
  expect(scanSqlite(state, [path]).stamp).not.toBe(sqlite.stamp);
});

it('SQLite that is overwritten with the same size and time of modification has changed', async () => {
  const { state, at } = createState();
  const write = (text: string): string => {
    writeFileSync(at('shop.db'), text);
    utimesSync(at('shop.db'), 1, 1);
    return scanSqlite(state, ['shop.db']).stamp;
  };
  const before = write('tea');
  // Two writes may fall into one tick of the clock that stamps files.
  await expect.poll(() => write('jam')).not.toBe(before);
});
