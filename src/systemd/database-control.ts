/** Both ends of the socket through which root tells a running database which passwords it accepts. */
import { constants, fstatSync } from 'node:fs';
import { join } from 'node:path';
import { exchangeLine, serveLines } from '../base/line-socket.ts';
import { openFile } from '../base/open-file.ts';
import { fieldsOf, isText } from '../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { isPasswordList } from '../services/database-access.ts';

const socketIn = (runtimeDirectory: string): string => join(runtimeDirectory, 'passwords.sock');
const timeoutMs = 100_000;
/** O_PATH, the only way to open a socket's file. Node.js has no name for it. */
const pathOnly = 0o10000000;

/** Throws errno errors. */
export async function servePasswords(runtimeDirectory: string, accept: (passwords: string[]) => Promise<void>) {
  const answer = async (line: string): Promise<string> => {
    try {
      const passwords = fieldsOf(line)?.passwords;
      if (!isPasswordList(passwords)) throw new ClusterError('usage', 'invalid list of passwords');
      await accept(passwords);
      return JSON.stringify({ isDone: true });
    } catch (thrown) {
      const { message, detail } = asClusterError(thrown);
      return JSON.stringify({ why: detail.seen ? `${message}: ${detail.seen}` : message, next: detail.next });
    }
  };
  return serveLines(socketIn(runtimeDirectory), answer, timeoutMs);
}

/** Throws ClusterError 'refused' with the answer of the database, and other errors if it gives none. */
export async function sendPasswords(runtimeDirectory: string, passwords: string[]): Promise<void> {
  // The service owns the directory. With a link, it could have root give its passwords to the database of another one.
  using socket = openFile(socketIn(runtimeDirectory), pathOnly | constants.O_NOFOLLOW);
  if (!fstatSync(socket.fd).isSocket()) throw new Error(`${socketIn(runtimeDirectory)} is not a socket`);
  const answer = await exchangeLine(`/proc/self/fd/${socket.fd}`, JSON.stringify({ passwords }), timeoutMs);
  const { isDone, why, next } = fieldsOf(answer) ?? {};
  if (isDone === true) return;
  throw new ClusterError('refused', 'the database cannot change its passwords', {
    ...(isText(why, 1_000) && { seen: why }),
    next: isText(next) ? next : 'try again',
  });
}
