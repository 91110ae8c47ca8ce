/** Changes the passwords with which `app` logs in to a running PostgreSQL. While it has several, password-check.ts decides. */
import { readFileSync } from 'node:fs';
import type { Server } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { writeTextAtomic } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { DatabaseAccess } from '../../services/database-access.ts';
import { applicationName } from '../../services/postgres.ts';
import type { DatabaseServer, Logins } from '../databases/program.ts';
import { type Client, createClient, literal } from './load/client.ts';
import { randomLoopback } from './login.ts';
import { startPasswordCheck } from './password-check.ts';
import { setPassword } from './server.ts';

/** Otherwise the LDAP library looks up the host's name in DNS for each login. */
export const serverVariables = { LDAPNOINIT: '1' };

const timeoutMs = 30_000;
const ruleStart = `host all ${applicationName} 127.0.0.0/8 ldap `;
/** A process id alone may be used again. */
const sessionKey = `pid || ' ' || extract(epoch FROM backend_start)`;
/** Sessions on the Unix socket have used no password. */
const ownSessions = `pg_stat_activity WHERE usename = '${applicationName}' AND client_addr IS NOT NULL`;

/** Makes `rule` the first rule of the server, or only removes the previous one. Returns when new sessions follow it. */
async function applyRule(client: Client, rule: string): Promise<void> {
  const file = await client.sql('SHOW hba_file');
  const before = readFileSync(file, 'utf8');
  writeTextAtomic(file, rule + (before.startsWith(ruleStart) ? before.slice(before.indexOf('\n') + 1) : before));
  // The server would keep its former rules, and say so only in its log.
  const seen = await client.sql('SELECT error FROM pg_hba_file_rules WHERE error IS NOT NULL LIMIT 1');
  if (seen !== '') {
    writeTextAtomic(file, before);
    const next = "correct pg_hba.conf, or use a PostgreSQL that is built with LDAP, such as the distribution's";
    throw new ClusterError('refused', 'PostgreSQL cannot load its rules for logins', { seen, next });
  }
  const loadTime = 'SELECT pg_conf_load_time()';
  const loadedAt = await client.sql(`${loadTime} FROM pg_reload_conf()`);
  while ((await client.sql(loadTime)) === loadedAt) await sleep(20);
}

export function createPostgresLogins(state: string, server: DatabaseServer, { port }: DatabaseAccess): Logins {
  const connect = (): Client => createClient(state, AbortSignal.timeout(timeoutMs));
  // The host knows this port as the database's, so it never takes the listener for one of the application.
  const endpoint = { host: randomLoopback(), port };
  let accepted: string[] = [];
  /** It stays until the server ends, because a login may have begun under the previous rules. */
  let check: Server | undefined;
  void server.exited.then(() => check?.close());
  return {
    async accept(passwords) {
      accepted = passwords;
      const [only, second] = passwords;
      if (only !== undefined && second === undefined) {
        // The role changes while the check still decides, so no login has half of the change.
        await setPassword(state, only);
        return applyRule(connect(), '');
      }
      check ??= await startPasswordCheck(endpoint, () => accepted);
      await applyRule(connect(), `${ruleStart}ldapserver=${endpoint.host} ldapport=${port} ldapprefix="cn="\n`);
    },
    sessions: async () => (await connect().sql(`SELECT ${sessionKey} FROM ${ownSessions}`)).match(/.+/g) ?? [],
    async end(sessions) {
      const keys = sessions.map(literal).join();
      await connect().sql(`SELECT pg_terminate_backend(pid) FROM ${ownSessions} AND ${sessionKey} IN (${keys})`);
    },
  };
}
