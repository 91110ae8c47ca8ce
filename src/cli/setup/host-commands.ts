/** Runs the commands with which `setup` and `nodes retire` change a host. */
import { z } from 'zod';
import { parseToken } from '../../cluster/members/tokens.ts';
import { asClusterError, isTransient } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { approvalWaitMark } from '../../services/previous-texts.ts';
import { lockFile } from './host-facts.ts';
import { interrupted } from './logins.ts';
import { askHost, type RootShell } from './root-shell.ts';

const joinAttempts = 3;

/** Only root can open the file, so no other user can hold the lock. */
const lockScript = '(umask 077; : >> "$0"); exec flock --shared --close "$0" "$@"';

/** Commands hold a lock, so that the survey of a later run waits for one that has outlived its connection. */
export function underLock(shell: RootShell, signal: AbortSignal): RootShell {
  return async (argv, options) => {
    if (signal.aborted) throw interrupted();
    return shell(['sh', '-c', lockScript, lockFile, ...argv], options);
  };
}

/** It also runs after an interruption. A token that is left expires soon, and only admits one name. */
export async function revokeToken(voter: RootShell, token: string): Promise<void> {
  await voter(['claudecluster', 'token', 'revoke', parseToken(token).id]).catch(() => undefined);
}

export interface Admission {
  /** Of the voter that creates the token, and of the host that uses it. */
  voter: RootShell;
  host: RootShell;
  nodeId: string;
  role: NodeRole;
  clock: Pick<Clock, 'sleep'>;
  signal: AbortSignal;
  /** Gets the host's line while it waits for an approval. */
  onWait(text: string): unknown;
}

/** Runs a command on the host with a token for that node alone, on standard input. Throws ClusterError. */
export async function runWithToken(admission: Admission, words: string[]): Promise<void> {
  const { voter, host, nodeId, role, clock, signal, onWait } = admission;
  const create = ['token', 'create', '--role', role, '--node', nodeId, '--ttl', '15m'];
  const { token } = await askHost(underLock(voter, signal), create, z.object({ token: z.string() }));
  const onLine = (text: string): void => void (text.startsWith(approvalWaitMark) && onWait(text));
  const options = { input: `${token}\n`, onLine };
  for (let attempt = 1; ; attempt++) {
    try {
      await askHost(underLock(host, signal), [...words, '--token-file', '-'], z.unknown(), options);
      return;
    } catch (thrown) {
      const { code, detail } = asClusterError(thrown);
      // The voter opens its port a moment after it has the token. With `nodeId`, the host was admitted already.
      if (isTransient(code) && detail.nodeId === undefined && detail.next !== undefined && attempt < joinAttempts) {
        await clock.sleep(2_000, signal);
        continue;
      }
      await revokeToken(voter, token);
      throw thrown;
    }
  }
}
