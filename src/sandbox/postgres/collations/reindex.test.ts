import { existsSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { psql } from '../../../../test/support/postgres.ts';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { waitFor } from '../../../../test/support/wait.ts';
import { collationMarkIn } from '../../../services/postgres.ts';
import { startServer } from '../server.ts';
import { reindex } from './reindex.ts';
import { startWatchedServer } from './watch.ts';

it('a start rebuilds the indexes of a changed collation, and marks only one that has duplicates', {
  timeout: 120_000,
}, async () => {
  const state = tempDir('collation');
  onTestFinished(() => removeDir(state));
  const { signal } = new AbortController();
  const options = { settings: { fsync: 'off' }, collationMark: collationMarkIn(state) };
  const before = await startServer(state, options);
  onTestFinished(before.stop);
  psql(state, "UPDATE pg_collation SET collversion = '1' WHERE collprovider = 'i'", 'postgres');
  expect(await reindex(state, signal)).toEqual({ databases: [] });
  psql(
    state,
    `CREATE TABLE people (id int UNIQUE, name text COLLATE "de-x-icu"); CREATE INDEX by_name ON people (name);
    CREATE INDEX lowered ON people (lower(name));
    INSERT INTO people VALUES (1, 'Ann'), (2, 'Ann');
    UPDATE pg_index SET indisunique = true WHERE indexrelid = 'by_name'::regclass`,
    'postgres',
  );
  const fileOf = (index: string): string => psql(state, `SELECT pg_relation_filenode('${index}')`);
  const outdated = fileOf('lowered');
  await before.stop();

  onTestFinished((await startWatchedServer(state, options)).stop);
  await waitFor('the mark', () => existsSync(options.collationMark), { timeoutMs: 30_000 });
  expect(fileOf('lowered')).not.toBe(outdated);
  expect(psql(state, 'SELECT count(*) FROM pg_index WHERE NOT indisvalid')).toBe('0');
  await expect(reindex(state, signal)).rejects.toMatchObject({
    message: expect.stringContaining('public.by_name'),
    detail: { next: expect.stringContaining('duplicate rows') },
  });
  psql(state, 'DELETE FROM people WHERE id = 2', 'postgres');
  expect(await reindex(state, signal)).toEqual({ databases: [{ name: 'app', indexes: 1 }] });
  expect(await reindex(state, signal)).toEqual({ databases: [] });
});
