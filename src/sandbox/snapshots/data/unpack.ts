/** The step 'unpack'. The copy is untrusted, and no other process changes it meanwhile. */
import { chmodSync, lstatSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { quietly } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import { removeTree } from '../../../release/tree.ts';
import { engines, redis, rootOf } from '../../../services/databases.ts';
import { applicationName } from '../../../services/postgres.ts';
import { companions } from '../../../services/snapshots/sqlite-files.ts';
import type { Step } from '../../../services/snapshots/steps.ts';
import { describeSqlite } from './dump.ts';
import { loadPostgres } from './postgres.ts';
import { runTool } from './programs.ts';
import { loadRedis, redisDump } from './redis.ts';
import { checkDatabase } from './sqlite-check.ts';
import { regularFile } from './sqlite-copy.ts';

const invalid = (path: string, what: string): ClusterError =>
  new ClusterError('verify-failed', `the snapshot is damaged: ${JSON.stringify(path)} ${what}`, {
    next: 'choose another snapshot',
  });

/** Returns a directory below `top`, and creates what is missing. Throws ClusterError if a link or `..` is on the way. */
export function directoryIn(top: string, path: string): string {
  return path.split('/').reduce((parent, name) => {
    if (['', '.', '..'].includes(name)) throw invalid(path, 'is not a plain path');
    const dir = join(parent, name);
    const stats = lstatSync(dir, { throwIfNoEntry: false });
    if (stats === undefined) mkdirSync(dir);
    else if (!stats.isDirectory()) throw invalid(path, 'is not a directory');
    return dir;
  }, top);
}

function fileIn(copy: string, path: string): string {
  directoryIn(copy, dirname(path));
  if (!regularFile(join(copy, path))) throw invalid(path, 'is missing, or is not a file');
  return join(copy, path);
}

/** Returns the database's new place. */
export function placeSqlite(copy: string, path: string, place = path): string {
  const [from, to] = [fileIn(copy, `dumps/sqlite/${path}`), join(copy, 'state', place)];
  const dir = directoryIn(copy, dirname(`state/${place}`));
  const { mode } = lstatSync(dir);
  const isReadOnly = (mode & 0o200) === 0;
  if (isReadOnly) chmodSync(dir, 0o700);
  // SQLite would apply a journal from another time.
  for (const ending of companions) quietly(() => rmSync(to + ending));
  renameSync(from, to);
  if (isReadOnly) chmodSync(dir, mode & 0o777);
  return to;
}

export const unpack: Step<'unpack'> = async (
  { order: { dumps, skipFailed = false, places, keepsPostgres, majors }, dirs: { copy } },
  { signal, onProgress },
) => {
  const state = directoryIn(copy, 'state');
  const [notes, damaged]: [string[], string[]] = [[], []];
  for (const [index, path] of dumps.sqlite.entries()) {
    signal.throwIfAborted();
    const found = await checkDatabase(placeSqlite(copy, path, places?.[index]));
    const name = describeSqlite(path);
    if (found?.kind === 'unchecked') notes.push(`Only the application can fully check a ${name} (${found.seen}).`);
    else if (found) damaged.push(`${name} is damaged (${found.seen})`);
  }
  // Only a dump or a replay becomes a database.
  for (const engine of keepsPostgres ? [redis] : engines) await removeTree(rootOf(engine, state));
  if (dumps.redis) notes.push(...(await loadRedis(state, fileIn(copy, `dumps/${redisDump}`), { signal, skipFailed })));
  if (dumps.postgres) {
    onProgress({ step: 'loading the database' });
    const dir = directoryIn(copy, 'dumps/postgres');
    for (const name of ['roles.sql', `${applicationName}.dump`, ...readdirSync(dir)])
      fileIn(copy, `dumps/postgres/${name}`);
    notes.unshift(...(await loadPostgres(state, dir, dumps.postgres, { signal, skipFailed, majors })));
  }
  await removeTree(join(copy, 'dumps'));
  onProgress({ step: 'writing to the disk' });
  await runTool(['sync', '--file-system', state], { signal });
  return {
    notes: [...damaged.map((one) => `A ${one}.`), ...notes],
    ...(damaged[0] && { damage: `a ${damaged[0]}` }),
  };
};
