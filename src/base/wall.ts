/** Notifies logged-in users before the node restarts. Nothing depends on the result. */
import { execFile } from 'node:child_process';

/** Timeout of the program. */
const limitMs = 1_000;

/** Best effort: it is not an error if `program` is missing or no user is logged in. Never rejects. */
export function notifyLoggedInUsers(text: string, program = '/usr/bin/wall'): Promise<void> {
  return new Promise((resolve) => {
    const child = execFile(program, [text], { timeout: limitMs, killSignal: 'SIGKILL' }, () => resolve());
    child.stdin?.on('error', () => {});
    child.stdin?.end();
  });
}
