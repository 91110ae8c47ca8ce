/** Lists and restores the entries of an archive of pg_dump. Rows go from pg_restore straight to the server. */
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ClusterError } from '../../../errors.ts';
import type { Client } from './client.ts';

export interface Archive {
  /** That of the database which gets the entries. */
  client: Client;
  file: string;
}

export interface Entry {
  /** Its numbers in the archive, such as "215; 1259 16390". */
  id: string;
  /** Kind, schema or "-", and name, such as "TABLE DATA public orders". */
  name: string;
  owner: string;
}

export interface Failure extends Entry {
  /** The first line of the server's error. It may quote a value of a row. */
  error: string;
  /** Its rows are INSERT statements, so some may be in the table, and a second attempt would double them. */
  isPartial?: boolean;
}

/** Throws ClusterError. */
export async function listEntries({ client, file }: Archive, ...options: string[]): Promise<Entry[]> {
  const list = await client.run(['pg_restore', '--list', ...options, file]);
  return list.split('\n').flatMap((line) => {
    const [, id, name = '', owner = ''] = /^(\d+; \d+ \d+) (.*) ([^ ]*)$/s.exec(line) ?? [];
    return id === undefined ? [] : { id, name, owner };
  });
}

/** Returns the statements that create the dumped database and its settings. Throws ClusterError. */
export const databaseScript = ({ client, file }: Archive): Promise<string> =>
  client.run(['pg_restore', '--create', '--use-list=/dev/null', '--file=-', file]);

async function withList<T>(entries: Entry[], work: (option: string) => Promise<T>): Promise<T> {
  using dir = mkdtempDisposableSync(join(tmpdir(), 'claudecluster-entries-'));
  writeFileSync(join(dir.path, 'list'), entries.map(({ id }) => `${id}\n`).join(''));
  return await work(`--use-list=${join(dir.path, 'list')}`);
}

/** Throws ClusterError if the archive, the server or the host fails. */
export async function restoreEntries(
  { client, file }: Archive,
  entries: Entry[],
  options: string[] = [],
): Promise<Failure[]> {
  if (entries.length === 0) return [];
  const byId = new Map(entries.map((entry) => [entry.id, entry]));
  const failures = new Map<Entry, Failure>();
  let current: Entry | undefined;
  const onLine = (line: string): void => {
    current = byId.get(/^pg_restore: from TOC entry (\d+; \d+ \d+) /.exec(line)?.[1] ?? '') ?? current;
    const error = /^pg_restore: error: (?:.*?ERROR: +)?(.*)/.exec(line)?.[1];
    const entry = current ?? { id: '', name: '', owner: '' };
    if (error !== undefined && !failures.has(entry)) failures.set(entry, { ...entry, error: error.slice(0, 300) });
    const failure = failures.get(entry);
    if (failure && /^(Command was: )?INSERT INTO /.test(line)) failure.isPartial = true;
  };
  // Only --verbose names the entry of an error. The database comes from PGDATABASE, where no character is special.
  const argv = ['pg_restore', '--verbose', '--no-tablespaces', '--dbname=postgresql://', ...options];
  await withList(entries, (list) => client.run([...argv, list, file], { onLine }));
  const [first] = failures.values();
  if (first?.id === '') throw new ClusterError('unavailable', `pg_restore failed: ${first.error}`);
  return [...failures.values()];
}

/** Whether an entry with a table's data has a row. Throws ClusterError. */
export async function hasRows({ client, file }: Archive, entry: Entry): Promise<boolean> {
  let previous = '';
  let found = false;
  const onOutput = (line: string): void => {
    // The rows of converted plain SQL have no end marker, so a comment follows them.
    const isEnd = line === '\\.' || line === '--';
    found ||= line.startsWith('INSERT INTO ') || (previous.startsWith('COPY ') && !isEnd);
    previous = line;
  };
  await withList([entry], (list) => client.run(['pg_restore', '--file=-', list, file], { onOutput }));
  return found;
}

/** Such as "INDEX public by_name (function f(text) does not exist)". */
export const describeEntry = ({ name, error }: { name: string; error?: string }): string =>
  `${name.replace(' - ', ' ')}${error ? ` (${error})` : ''}`;
