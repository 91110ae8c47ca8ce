/** Changes the passwords of the user `default` in a running Redis. */
import { hash } from 'node:crypto';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { ClusterError } from '../../errors.ts';
import type { DatabaseAccess } from '../../services/database-access.ts';
import type { DatabaseServer, Logins } from './program.ts';

const timeoutMs = 30_000;

export function createRedisLogins(_state: string, server: DatabaseServer, access: DatabaseAccess): Logins {
  /** Redis accepts it now. */
  let login = access.password;
  const send = async (commands: string[]): Promise<string> => {
    const endpoint = server.endpoint();
    if (endpoint === undefined) throw new ClusterError('unavailable', 'Redis is not running');
    const socket = connect({ ...endpoint, signal: AbortSignal.timeout(timeoutMs) });
    socket.write([`AUTH ${login}`, ...commands, 'QUIT', ''].join('\r\n'));
    const replies = await text(socket);
    // The rest of an error may quote its command.
    const [, seen] = /^-(\w+)/m.exec(replies) ?? [];
    if (seen === undefined && replies.endsWith('+OK\r\n')) return replies;
    const next = 'restart Redis on its host, which undoes `CONFIG SET` and `ACL SETUSER`, and try again';
    throw new ClusterError('refused', 'Redis has refused a command of its host', { seen: seen ?? 'no reply', next });
  };
  return {
    async accept(passwords) {
      // With hashes, no password appears in SLOWLOG or MONITOR.
      const hashes = passwords.map((one) => `#${hash('sha256', one)}`);
      await send([`ACL SETUSER default resetpass ${hashes.join(' ')}`]);
      login = passwords[0] ?? login;
    },
    sessions: async () => (await send(['CLIENT LIST'])).match(/(?<=^id=)\d+(?= .* user=default\b)/gm) ?? [],
    end: async (sessions) => void (await send(sessions.map((id) => `CLIENT KILL ID ${id}`))),
  };
}
