/** Takes a database and a repository from 0.6.0 to this build and back, on one node with or without systemd (P11). */
import { expect } from 'vitest';
import type { Whose } from './suite.ts';

export interface RoundTripNode {
  /** For the repository and the restore file. */
  dir: string;
  /** Runs a command of either client, expects success, and returns its output. */
  cli(whose: Whose, words: string[]): Promise<string>;
  /** Writes the next version of the service `shop`, and returns the words that deploy it. */
  project(manifest: Record<string, unknown>): string[];
  update(to: Whose): Promise<unknown>;
  /** Replaces the package or the service supervisor, and restarts the database and the service under it. */
  replaceHost(by: Whose): Promise<unknown>;
}

export async function expectDataRoundTrip({ dir, cli, project, update, replaceHost }: RoundTripNode): Promise<void> {
  let whose: Whose = 'old';
  const confirm = (...words: string[]) => cli(whose, [...words, '--yes']);
  const shell = async (script: string) => (await cli(whose, ['run', 'shop', '--', 'sh', '-ec', script])).trim();
  const write = (row: string) =>
    shell(`psql "$DATABASE_URL" -c "INSERT INTO kept VALUES ('${row}')"; echo ${row} >> uploads/kept`);
  const listed = async (): Promise<string[]> =>
    JSON.parse(await cli(whose, ['snapshots', 'list', 'shop', '--json'])).snapshots.map(({ id }: { id: string }) => id);
  const restore = (what: string) => confirm('snapshots', 'restore', 'shop', what);
  const fields = { database: 'postgres', data: ['uploads'] };
  const migration = 'CREATE EXTENSION pg_trgm; CREATE TABLE kept (name text)';

  await confirm(...project({ ...fields, releaseCommand: ['psql', '-c', migration] }));
  const oldUrl = await shell('echo "$DATABASE_URL"');
  /** Reads them by the present URL, by that of 0.6.0, by the PG variables, and from the file. */
  const expectRows = async (...rows: string[]): Promise<void> => {
    const script = `for url in "$DATABASE_URL" '${oldUrl}' ''; do psql "$url" -Atc 'TABLE kept'; done; cat uploads/kept`;
    expect((await shell(script)).split('\n')).toEqual([rows, rows, rows, rows].flat());
  };
  await write('a');
  await confirm('snapshots', 'setup', 'shop', '--repository', `${dir}/shop`, '--restore-file', `${dir}/shop.restore`);
  await confirm('snapshots', 'save', 'shop');
  const [savedByOld = ''] = await listed();
  await write('b');
  await restore(savedByOld);

  await update('new');
  whose = 'new';
  await expectRows('a');
  const renamed = [...project({ ...fields, data: ['media'] }), '--accept-empty-data'];
  expect(await cli(whose, [...renamed, '--dry-run'])).toContain('no longer sees its files in uploads');
  await confirm(...project({ ...fields, afterCommand: 'true' }));

  await replaceHost('new');
  await restore('--undo');
  await expectRows('a', 'b');
  expect(await shell('echo "$DATABASE_URL" | cut -d @ -f 2')).toMatch(/^127\.0\.0\.1:\d+\/app/);
  await shell('createdb queue; psql queue -c "CREATE TABLE jobs AS SELECT 42"');
  await write('c');
  await confirm('snapshots', 'save', 'shop');
  const [savedByNew = ''] = await listed();
  await write('d');
  await restore(savedByOld);
  await expectRows('a');
  const all = await listed();

  await update('old');
  whose = 'old';
  await write('e');
  await replaceHost('old');
  await expectRows('a', 'e');
  expect(await listed()).toEqual(all);
  await restore('--undo');
  await expectRows('a', 'b', 'c', 'd');
  await restore(savedByNew);
  await expectRows('a', 'b', 'c');
  expect(await shell('psql queue -Atc "TABLE jobs"')).toBe('42');
}
