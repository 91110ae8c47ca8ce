/**
 * `database import` is a one-off command that the host itself provides. It reads the dump on standard input, and prints
 * an `ImportResult` as JSON, or ends with an `errorLine`.
 */
export const importCommand = 'claudecluster-database-import';
/** The same for `database reindex`, which reads nothing and prints a `ReindexResult`. */
export const reindexCommand = 'claudecluster-database-reindex';

/** These commands reach PostgreSQL through its Unix socket. So does `database connect`. */
export const isDatabaseCommand = (program: string): boolean => program.startsWith('claudecluster-database-');

/** Begins the names of the database and the role of an import that has not finished. */
export const stagingPrefix = 'claudecluster_import_';

export interface ImportResult {
  tables: number;
  /** The new name of the database that was replaced. */
  replaced: string;
  /** The objects of the dump that the database lacks. */
  leftOut: string[];
  /** An ICU locale, or C for the order of code points. */
  sortOrder: string;
  notes: string[];
}

export interface ReindexResult {
  /** Those that had a changed collation, with the number of rebuilt indexes. */
  databases: { name: string; indexes: number }[];
}
