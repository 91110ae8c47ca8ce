/** Lets roles log in over TCP with their passwords. Each start repeats it, so it holds for data from anywhere. */
import { execFile } from 'node:child_process';
import { createHash, createHmac, pbkdf2Sync, randomBytes, randomInt } from 'node:crypto';
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { readOrEmpty } from '../../base/files.ts';
import { applicationName, superuser } from '../../services/postgres.ts';

/**
 * The first rule that matches decides, so those of pg_hba.conf apply only to the Unix socket. Every program of the host
 * reaches the port, and a script from another server may give the superuser a well-known password.
 */
const tcpRules = `host all ${superuser} all reject
host all all 127.0.0.0/8 scram-sha-256
host all,replication all all reject
`;

/** Without a network namespace, another program could wait on an address that it knows, and keep the server down. */
export const randomLoopback = (): string => [127, ...[0, 1, 2].map(() => randomInt(2, 255))].join('.');

/** Writes the rules and the certificate into the database's directory, and returns their settings. Throws errno errors. */
export async function prepareLogin(root: string, warn: (text: string) => void): Promise<Record<string, string>> {
  const [rules, pem] = [join(root, 'claudecluster-hba.conf'), join(root, 'claudecluster-tls.pem')];
  writeFileSync(rules, tcpRules + (readOrEmpty(join(root, 'pg_hba.conf')) ?? ''), { mode: 0o600 });
  // TLS protects nothing here, but lib/pq requires it by default, and so do many applications that come from Heroku.
  const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', pem];
  const request = ['req', '-x509', '-subj', '/CN=localhost', '-days', '3650', ...key, '-out', pem];
  try {
    await promisify(execFile)('openssl', request);
    chmodSync(pem, 0o600);
    return { hba_file: rules, ssl: 'on', ssl_cert_file: pem, ssl_key_file: pem };
  } catch (thrown) {
    warn(`the database offers no TLS. Install openssl, and restart the database: ${String(thrown)}`);
    return { hba_file: rules, ssl: 'off' };
  }
}

/** They override what the user has set: the statement must neither fail, wait for long, nor be recorded. */
export const loginOptions = [
  'role=none',
  'default_transaction_read_only=off',
  'synchronous_commit=local',
  'statement_timeout=60s',
  'log_statement=none',
  'log_min_error_statement=panic',
  'log_min_duration_statement=-1',
  'pg_stat_statements.track_utility=off',
]
  .map((setting) => `-c ${setting}`)
  .join(' ');

/** The server gets only the verifier of RFC 5802. */
export function loginStatement(password: string): string {
  const [salt, iterations] = [randomBytes(16), 4096];
  const salted = pbkdf2Sync(password, salt, iterations, 32, 'sha256');
  const keyOf = (side: string): Buffer => createHmac('sha256', salted).update(`${side} Key`).digest();
  const keys = [createHash('sha256').update(keyOf('Client')).digest('base64'), keyOf('Server').toString('base64')];
  const verifier = `SCRAM-SHA-256$${iterations}:${salt.toString('base64')}$${keys.join(':')}`;
  return `ALTER ROLE ${applicationName} LOGIN CREATEDB PASSWORD '${verifier}' VALID UNTIL 'infinity'`;
}

/** Removes that verifier from the output of `pg_dumpall --roles-only`. The user's own roles keep theirs. */
export const withoutPassword = (roles: string): string =>
  roles.replace(new RegExp(`^(ALTER ROLE ${applicationName} WITH .*?) PASSWORD '[^']*'`, 'm'), '$1');
