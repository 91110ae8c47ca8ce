/**
 * Loads an archive of pg_dump into a new database, for a restore and for an import.
 *
 *   client.ts      runs psql and pg_restore
 *   archive.ts     restores chosen entries, and says which failed
 *   relax.ts       lets functions find their names meanwhile
 *   extensions.ts  gives extensions their owners
 */
import { type Archive, type Entry, type Failure, listEntries } from './archive.ts';
import { asImmutable, whileRelaxed, withoutChecks, withPaths } from './relax.ts';

export interface Loader {
  /** Like `restoreEntries`. */
  restore(entries: Entry[], options: string[]): Promise<Failure[]>;
  /** Receives the entries of a phase that still fail, and may throw. Only with `readsRows` can an error quote a row. */
  onFailures(failures: Failure[], readsRows: boolean): void;
}

/** One statement for each table, because a failure here costs only statistics. */
const analyze = `SELECT format('ANALYZE %s', oid::regclass) FROM pg_class
  WHERE relkind IN ('r', 'm', 'p') AND relnamespace NOT IN ('pg_catalog'::regnamespace, 'information_schema'::regnamespace) \\gexec`;

const isRefresh = ({ name }: Entry): boolean => name.startsWith('MATERIALIZED VIEW DATA ');

/** Throws ClusterError, after which the database is unusable. */
export async function loadArchive(archive: Archive, { restore, onFailures }: Loader): Promise<void> {
  const { client } = archive;
  const [schema = [], rows = [], rest = []] = await Promise.all(
    ['pre-data', 'data', 'post-data'].map((section) => listEntries(archive, `--section=${section}`)),
  );
  const phases = [
    { entries: schema, changes: [withPaths, asImmutable] },
    { entries: rows, changes: [withPaths, withoutChecks] },
    { entries: rest.filter((entry) => !isRefresh(entry)), changes: [withPaths, asImmutable] },
    // A view's owner may be subject to policies, and pg_restore would make that an error.
    { entries: rest.filter(isRefresh), changes: [withPaths], options: ['--enable-row-security'] },
  ];
  for (const { entries, changes, options = [] } of phases) {
    // pg_dump cannot see what the body of a function needs, so an entry may succeed after a later one.
    for (let pending = entries; pending.length > 0;) {
      const failures = await whileRelaxed(client, changes, () => restore(pending, options));
      const isStuck = failures.length === pending.length || failures.some(({ isPartial }) => isPartial);
      if (isStuck) onFailures(failures, entries !== schema);
      pending = isStuck ? [] : failures;
    }
  }
  if (rows.length + rest.length > 0) await whileRelaxed(client, [withPaths], () => client.attempt(analyze));
}
