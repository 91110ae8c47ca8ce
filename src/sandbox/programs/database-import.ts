/** `database-import.js [--skip-failed]` replaces the service's database with the dump on standard input. */
import { serveImport } from '../postgres/import/serve.ts';

void serveImport(process.argv.includes('--skip-failed')).then((code) => process.exit(code));
