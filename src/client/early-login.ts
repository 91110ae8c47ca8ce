/**
 * Starts the login to a single server while the client still loads its code. It does so only if a recent command has
 * found the port closed, which also saves the wait for a direct connection.
 */
import { createHash } from 'node:crypto';
import { mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { orElse, quietly } from '../base/files.ts';
import { userCache } from '../base/user-cache.ts';
import type { ClientConfig } from '../config/client.ts';
import { forwardThroughSsh, type SshForward, type SshSettings } from './ssh-forward.ts';

export interface EarlyLogin {
  address: string;
  forward: SshForward;
}

/** After this time, a command tries the port again. */
const closedForMs = 24 * 3_600_000;

function markOf(env: NodeJS.ProcessEnv, address: string, destination: string): string | null {
  const dir = userCache(env);
  return (
    dir && join(dir, 'through-ssh', createHash('sha256').update(`${address} ${destination}`).digest('hex').slice(0, 32))
  );
}

/** Records whether only ssh has reached the address. Never throws, because the cache is optional. */
export function noteNeedsSsh(env: NodeJS.ProcessEnv, address: string, destination: string, needsSsh: boolean): void {
  const mark = markOf(env, address, destination);
  if (mark === null) return;
  quietly(() => {
    if (!needsSsh) return rmSync(mark, { force: true });
    mkdirSync(dirname(mark), { recursive: true, mode: 0o700 });
    writeFileSync(mark, '');
  });
}

/** Throws like `forwardThroughSsh`. */
export async function logInEarly(
  { addresses, ssh }: Pick<ClientConfig, 'addresses' | 'ssh'>,
  settings: SshSettings,
): Promise<EarlyLogin | undefined> {
  const [address = ''] = addresses;
  const destination = ssh?.[address];
  if (addresses.length > 1 || destination === undefined) return undefined;
  const notedMs = orElse(() => statSync(markOf(settings.env, address, destination) ?? '').mtimeMs, 0);
  if (Math.abs(Date.now() - notedMs) > closedForMs) return undefined;
  return { address, forward: await forwardThroughSsh(destination, address, settings) };
}
