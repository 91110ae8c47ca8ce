/** Runs PostgreSQL's client programs as the superuser, against the server of a state directory. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { ClusterError } from '../../../errors.ts';
import { clientVariables, superuser } from '../../../services/postgres.ts';
import { readLines } from '../../read-lines.ts';
import { programsFor } from '../programs.ts';

interface RunOptions {
  input?: string;
  /** Receives each line of standard output, which is then not returned. */
  onOutput?(line: string): void;
  /** Receives each line of standard error. */
  onLine?(line: string): void;
}

/** The promises reject with ClusterError. It has only the first line of an error, because the others may quote rows. */
export interface Client {
  major: number;
  database: string;
  /** The client of another database. */
  on(database: string): Client;
  /** Returns standard output. pg_restore also succeeds if it has only left objects out. */
  run(argv: string[], options?: RunOptions): Promise<string>;
  /** Returns the rows, and stops at the first error. */
  sql(script: string): Promise<string>;
  /** Runs every statement, and returns the errors. */
  attempt(script: string): Promise<string[]>;
}

export const identifier = (name: string): string => `"${name.replaceAll('"', '""')}"`;
export const literal = (value: string): string => `E'${value.replace(/['\\]/g, '$&$&')}'`;

/** They override what the application has set for its database. */
const sessionOptions = [
  '-c statement_timeout=0 -c lock_timeout=0 -c default_transaction_read_only=off -c role=none -c search_path=',
  // We read the errors, and the database's event triggers must not fire for our statements.
  '-c lc_messages=C -c session_replication_role=replica',
].join(' ');
const psql = ['psql', '--no-psqlrc', '-qAt'];
const preamble = 'SET client_encoding = UTF8;\n';
const fullDisk = /No space left|quota exceeded/;
/** No object is to blame for these, so none may be left out for them. */
const hostFailure =
  /out of (shared )?memory|server closed the conn|no connection to|terminating connection|canceling statement|Input\/output error/;

/** Throws like `programsFor`. */
export function createClient(state: string, signal: AbortSignal): Client {
  const { major, bin } = programsFor(state);
  const on = (database: string): Client => {
    const env = { ...clientVariables(state, superuser), PGDATABASE: database, PGOPTIONS: sessionOptions };
    const run: Client['run'] = async ([program = '', ...args], { input, onOutput, onLine } = {}) => {
      const child = spawn(join(bin, program), ['--no-password', ...args], { signal, cwd: '/', env });
      child.stdin.on('error', () => {}).end(input);
      let [last, error, fatal] = ['', '', ''];
      const read = readLines(child.stderr, (lines) => {
        for (last of lines) {
          onLine?.(last);
          if (!/^(\w+: error|ERROR|FATAL): /.test(last)) continue;
          const unquoted = last.replace(/"[^"]*"/g, '');
          if (fullDisk.test(unquoted) || hostFailure.test(unquoted)) fatal ||= last;
          if (error === '' || program === 'pg_restore') error = last;
        }
      });
      const printed = onOutput
        ? readLines(child.stdout, (lines) => lines.forEach(onOutput)).then(() => '')
        : text(child.stdout);
      const [output, [code]] = await Promise.all([printed, once(child, 'close'), read]);
      if (!fatal && (code === 0 || (code === 1 && /^pg_restore: warning: errors ignored/.test(last)))) return output;
      const why = fatal || child.signalCode || error || last;
      const message = `${program} failed: ${why.replace(/^\w+: +(error: )?/, '').slice(0, 500)}`;
      if (!fullDisk.test(why)) throw new ClusterError('unavailable', message);
      throw new ClusterError('disk', message, { next: 'free up disk space on the host, and try again' });
    };
    return {
      ...{ major, database, on, run },
      sql: async (script) =>
        script && (await run([...psql, '--set=ON_ERROR_STOP=1'], { input: preamble + script })).trim(),
      async attempt(script) {
        const errors: string[] = [];
        const onLine = (line: string) => line.startsWith('ERROR: ') && errors.push(line.slice(6).trim());
        if (script) await run([...psql, '--set=VERBOSITY=terse'], { input: preamble + script, onLine });
        return errors;
      },
    };
  };
  return on('template1');
}
