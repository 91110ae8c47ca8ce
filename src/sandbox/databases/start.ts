/** Starts the server of any engine, and lets its passwords change while it runs. */
import { createQueue } from '../../base/queue.ts';
import { passwordsOf } from '../../services/database-access.ts';
import type { Engine } from '../../services/databases.ts';
import { startWatchedServer } from '../postgres/collations/watch.ts';
import { createPostgresLogins, serverVariables } from '../postgres/passwords.ts';
import type { DatabaseServer, Logins, ServerOptions } from './program.ts';
import { startRedis } from './redis.ts';
import { createRedisLogins } from './redis-passwords.ts';

export interface RunningDatabase extends DatabaseServer {
  /**
   * From its return on, exactly these passwords log in. When a new password has replaced all that were there before it,
   * the sessions from before it end. Throws ClusterError or errno errors.
   */
  accept(passwords: string[]): Promise<void>;
}

const parts = {
  postgres: { start: startWatchedServer, createLogins: createPostgresLogins, env: serverVariables },
  redis: { start: startRedis, createLogins: createRedisLogins, env: {} },
};

function followPasswords(logins: Logins, first: string): RunningDatabase['accept'] {
  const changes = createQueue();
  let accepted = [first];
  /** From just before the latest password was added. Each of these sessions has used one of these passwords. */
  let earlier = { passwords: accepted, sessions: [] as string[] };
  return (passwords) =>
    changes.run(async () => {
      if (passwords.some((one) => !accepted.includes(one)))
        earlier = { passwords: accepted, sessions: await logins.sessions() };
      await logins.accept(passwords);
      accepted = passwords;
      if (earlier.sessions.length === 0 || earlier.passwords.some((one) => passwords.includes(one))) return;
      await logins.end(earlier.sessions);
      earlier.sessions = [];
    });
}

/** Creates the database if there is none, and returns when it accepts connections. Throws ClusterError or errno errors. */
export async function startDatabase({ kind }: Engine, state: string, options: ServerOptions): Promise<RunningDatabase> {
  const { start, createLogins, env } = parts[kind];
  const { access, onLines } = options;
  const server = await start(state, { ...options, env: { ...options.env, ...env } });
  // Without a port, nothing logs in with a password.
  if (access === undefined) return { ...server, accept: async () => {} };
  const accept = followPasswords(createLogins(state, server, access), access.password);
  if (access.alsoAccepted !== undefined)
    await accept(passwordsOf(access)).catch((thrown) => onLines?.([`only the newest password logs in: ${thrown}`]));
  return { ...server, accept };
}
