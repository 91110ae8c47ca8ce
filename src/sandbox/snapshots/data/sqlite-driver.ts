/** Opens a SQLite file with the library of Node.js. */
import { pathToFileURL } from 'node:url';
import { ClusterError } from '../../../errors.ts';

/** It waits for no lock. The promises reject with SQLite's own message. */
export interface Connection {
  /** Returns the first column. */
  query(sql: string): Promise<unknown[]>;
  backup(to: string): Promise<unknown>;
}

/** It never creates the file. With 'immutable', SQLite takes no lock and touches no other file. */
export async function withSqlite<T>(
  file: string,
  access: 'shared' | 'immutable',
  work: (connection: Connection) => Promise<T>,
): Promise<T> {
  // Most services have no such file, so the library is loaded only here.
  const { DatabaseSync, backup } = process.getBuiltinModule('node:sqlite');
  const uri = `${pathToFileURL(file)}?${access === 'shared' ? 'mode=rw' : 'mode=ro&immutable=1'}`;
  using database = new DatabaseSync(uri, { enableDoubleQuotedStringLiterals: true });
  const rowsOf = (sql: string): object[] => database.prepare(sql).all();
  return await work({
    query: async (sql) => rowsOf(sql).map((row) => Object.values(row)[0]),
    backup: (to) => backup(database, to, { rate: 4096 }),
  });
}

/** The message of an error of SQLite. Throws a ClusterError again. */
export function sqliteMessage(thrown: unknown): string {
  if (thrown instanceof ClusterError) throw thrown;
  return (thrown as Error).message;
}
