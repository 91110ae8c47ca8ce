/** Copies a SQLite database at one instant, while the application writes. */
import { chmodSync, lstatSync, rmSync, type Stats, truncateSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { orElse, quietly } from '../../../base/files.ts';
import { companions, namesAnotherFile } from '../../../services/snapshots/sqlite-files.ts';
import { runTool } from './programs.ts';
import { type Connection, sqliteMessage, withSqlite } from './sqlite-driver.ts';

/** SQLite's own wait polls too rarely to find the gaps between the transactions of a busy writer. */
const lockPollMs = 2;
const lockWaitMs = 2_000;
/** Longer than a tick of the clock that stamps files. */
const stampMs = 20;
/** It reads the file without its schema, which may need the application's extensions. */
const firstRead = 'PRAGMA schema_version';

export function regularFile(path: string): Stats | null {
  const stats = orElse(() => lstatSync(path), null);
  return stats?.isFile() ? stats : null;
}

/** In another process, because closing a file would release this one's locks on it. */
async function copyBytes(from: string, to: string, signal: AbortSignal): Promise<void> {
  await runTool(['cp', '-PT', '--reflink=auto', '--', from, to], { signal });
  if (regularFile(to)) chmodSync(to, 0o600);
}

function remove(file: string, endings: string[]): void {
  for (const ending of endings) quietly(() => rmSync(file + ending));
}

async function beginReading({ query }: Connection): Promise<void> {
  await query('BEGIN');
  for (const untilMs = performance.now() + lockWaitMs; ; await sleep(lockPollMs)) {
    try {
      return void (await query(firstRead));
    } catch (thrown) {
      if (!/locked/.test(sqliteMessage(thrown)) || performance.now() > untilMs) throw thrown;
    }
  }
}

/**
 * Without a log, the file cannot change during a read transaction. Its bytes are then copied as they are: SQLite's backup
 * rewrites the header, and an upload would no longer match its checksum.
 */
async function copyAsReader(from: string, to: string, signal: AbortSignal): Promise<void> {
  // An upload could name any file of the service.
  if (namesAnotherFile(`${from}-journal`)) throw new Error('a transaction over several databases is open');
  await withSqlite(from, 'shared', async (connection) => {
    await beginReading(connection);
    await (regularFile(`${from}-wal`)?.size ? connection.backup(to) : copyBytes(from, to, signal));
  });
}

/** Files that did not change while they were copied are what a crash would leave, and SQLite recovers from that. */
async function copyAtRest(from: string, to: string, signal: AbortSignal): Promise<boolean> {
  const endings = ['', '-wal', '-journal'];
  const stamps = (): string =>
    JSON.stringify(
      endings.map((ending) => regularFile(from + ending)),
      ['ino', 'size', 'ctimeMs'],
    );
  const before = stamps();
  await sleep(stampMs);
  if (stamps() !== before) return false;
  const present = endings.filter((ending) => regularFile(from + ending));
  try {
    for (const ending of present) await copyBytes(from + ending, to + ending, signal);
  } catch (thrown) {
    if (stamps() === before) throw thrown;
  }
  if (stamps() !== before || !present.includes('')) return false;
  const journal = `${to}-journal`;
  if (namesAnotherFile(journal)) truncateSync(journal, lstatSync(journal).size - 1);
  if (present.length === 1) return true;
  const recover = async ({ query }: Connection): Promise<boolean> => {
    await query(firstRead);
    await query('PRAGMA wal_checkpoint');
    return true;
  };
  // The check of the copy reports damage.
  return withSqlite(to, 'shared', recover).catch((thrown) => /malformed|not a database/.test(sqliteMessage(thrown)));
}

/** Returns '', or why it has no copy after `waitMs`. The copy is one file. Throws ClusterError. */
export async function copyDatabase(from: string, to: string, signal: AbortSignal, waitMs = 60_000): Promise<string> {
  for (const untilMs = performance.now() + waitMs; ; await sleep(100, null, { signal })) {
    const why = await copyAsReader(from, to, signal).then(
      () => '',
      (thrown) => (regularFile(from) ? sqliteMessage(thrown) : 'it was deleted'),
    );
    if (why !== '') remove(to, ['', ...companions]);
    const isCopied = why === '' || (await copyAtRest(from, to, signal));
    remove(to, isCopied ? companions : ['', ...companions]);
    if (isCopied) return '';
    if (!regularFile(from) || /disk is full/.test(why) || performance.now() > untilMs) return why;
  }
}
