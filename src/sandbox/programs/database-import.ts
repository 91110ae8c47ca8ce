/**
 * `database-import.js [--skip-failed]` replaces the service's database with the dump on standard input.
 * `database-import.js --reindex` rebuilds its indexes after a collation has changed.
 * `database-import.js --connect [--read-only]` relays the connections of a database client.
 */
import { serveDatabaseCommand } from '../postgres/serve.ts';

const flags = {
  reindex: process.argv.includes('--reindex'),
  skipFailed: process.argv.includes('--skip-failed'),
  connect: process.argv.includes('--connect'),
  readOnly: process.argv.includes('--read-only'),
};
void serveDatabaseCommand(flags).then((code) => process.exit(code));
