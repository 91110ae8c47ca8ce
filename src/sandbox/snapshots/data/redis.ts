/** Copies a service's Redis at one instant, and turns that copy into the files of a new one. */
import { mkdirSync, renameSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { ClusterError } from '../../../errors.ts';
import type { Dumps } from '../../../ports/snapshots.ts';
import type { DatabaseAccess } from '../../../services/database-access.ts';
import { hasFiles, redis, rootOf } from '../../../services/databases.ts';
import { startProgram } from '../../databases/program.ts';
import { redisSocket, requireRedis } from '../../databases/redis.ts';

/** In the dumps of a snapshot. */
export const redisDump = 'redis.rdb';

async function run(argv: string[], cwd: string, signal: AbortSignal, password = ''): Promise<ClusterError | null> {
  signal.throwIfAborted();
  const { child, failure } = startProgram(
    argv,
    { env: { REDISCLI_AUTH: password } },
    {
      input: '',
      prefix: [],
      cwd,
      logsToStdout: true,
      errors: /Can't handle|CRC error|Unexpected EOF|Invalid|Wrong signature/,
      advice: [
        [/No space left/, 'free up disk space on the host, and try again'],
        [/BGSAVE/, 'Redis may lack the memory to fork; on the host, run `sysctl vm.overcommit_memory=1`'],
      ],
    },
  );
  const kill = (): void => void child.kill();
  signal.addEventListener('abort', kill);
  const error = await failure;
  signal.removeEventListener('abort', kill);
  signal.throwIfAborted();
  return error;
}

/** Returns undefined if the service has no Redis. Throws ClusterError. */
export async function dumpRedis(
  state: string,
  dumps: string,
  access: DatabaseAccess | undefined,
  signal: AbortSignal,
): Promise<Dumps['redis']> {
  if (!hasFiles(redis, state)) return undefined;
  const file = join(dumps, redisDump);
  const error = await run(
    ['redis-cli', '-s', redisSocket, '--rdb', file],
    rootOf(redis, state),
    signal,
    access?.password,
  );
  if (error !== null) throw error;
  return { bytes: statSync(file).size };
}

/** Returns notes. Throws ClusterError 'verify-failed' for a dump that is damaged, or from a newer Redis. */
export async function loadRedis(
  state: string,
  file: string,
  { signal, skipFailed }: { signal: AbortSignal; skipFailed: boolean },
): Promise<string[]> {
  requireRedis();
  const root = rootOf(redis, state);
  mkdirSync(root, { mode: 0o700 });
  const error = await run(['redis-check-rdb', file], '/', signal);
  if (error === null) {
    // Redis would ignore dump.rdb. Every version reads an append-only file of this name that begins with a dump.
    renameSync(file, join(root, 'appendonly.aof'));
    return [];
  }
  const isNewer = error.message.includes('format version');
  const problem = `the snapshot's Redis data ${isNewer ? 'is from a newer Redis than this host has' : 'is damaged'}`;
  if (skipFailed) return [`Redis starts empty, because ${problem}.`];
  const next = `choose ${isNewer ? 'a host with a newer distribution' : 'another snapshot'}, or restore with --skip-failed for an empty Redis`;
  throw new ClusterError('verify-failed', problem, { seen: error.message, next });
}
