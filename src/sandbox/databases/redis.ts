/** Starts the Redis in a state directory, as the user who owns that directory. */
import { existsSync, fstatSync, ftruncateSync, mkdirSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createDisk, namesIn, renameDurable } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { ClusterError } from '../../errors.ts';
import { redis, rootOf } from '../../services/databases.ts';
import { programExists } from '../launch.ts';
import { type DatabaseServer, type ServerOptions, startProgram } from './program.ts';

/** In its directory, whose whole path may be too long for a socket. */
export const redisSocket = 'redis.sock';

/** A job is on the disk before its client gets the answer, and nothing evicts it. A snapshot reads like a replica. */
const settings = `port 0
unixsocket ${redisSocket}
unixsocketperm 700
pidfile ${redis.pidFile}
appendonly yes
appendfsync always
save ""
maxmemory-policy noeviction
repl-diskless-sync yes
repl-diskless-sync-delay 0
`;

/** Redis does not lock its files. So it ends with its parent, and the next one waits for that. */
const alone = ['setpriv', '--pdeathsig', 'TERM', 'flock', '--no-fork', '.'];

/** Throws ClusterError 'operator-needed'. */
export function requireRedis(): void {
  if (programExists('redis-server', '/', process.env.PATH)) return;
  const next = `run \`claudecluster setup\` for this host; for \`dev up\`, install the package ${redis.package}`;
  throw new ClusterError('operator-needed', 'Redis is not installed', { next });
}

/**
 * After a power cut, a file system may show an unfinished write as zeros. Redis refuses those, although it drops half a
 * command by itself. A whole command ends with a line break, so this loses none. Returns whether it has cut any.
 */
function cutTrailingZeros(file: string): boolean {
  using opened = openFile(file, 'r+');
  const { size } = fstatSync(opened.fd);
  const tail = Buffer.alloc(Math.min(size, 16 * 1024 ** 2));
  const start = size - tail.length;
  if (readSync(opened.fd, tail, 0, tail.length, start) !== tail.length || tail.at(-1) !== 0) return false;
  ftruncateSync(opened.fd, start + tail.findLastIndex((byte) => byte !== 0) + 1);
  return true;
}

function repairLogs(root: string): boolean {
  const dir = join(root, 'appendonlydir');
  return namesIn(dir).some((name) => name.endsWith('.incr.aof') && cutTrailingZeros(join(dir, name)));
}

/** Redis reads only its append-only files, and would start empty beside a dump.rdb that the user has brought. */
function adoptDump(root: string, { onLines }: ServerOptions): void {
  const [dump, log] = [join(root, 'dump.rdb'), join(root, 'appendonly.aof')];
  if (!existsSync(dump)) return;
  if (existsSync(log) || existsSync(join(root, 'appendonlydir')))
    onLines?.(['dump.rdb is not loaded, because Redis has data; see docs/guides/database.md#import-redis-data']);
  else renameDurable(dump, log);
}

/** Returns when the server has loaded its data. Throws ClusterError or errno errors. */
export async function startRedis(state: string, options: ServerOptions): Promise<DatabaseServer> {
  const { access, signal } = options;
  if (access === undefined) throw new ClusterError('unavailable', 'Redis has no port and no password yet');
  requireRedis();
  const root = rootOf(redis, state);
  if (mkdirSync(root, { recursive: true, mode: 0o700 })) createDisk().fsyncDir(state);
  adoptDump(root, options);
  let isReady = false;
  const onLines = (lines: string[]): void => {
    isReady ||= lines.some((line) => /ready to accept connections/i.test(line));
    options.onLines?.(lines);
  };
  const { child, failure } = startProgram(
    ['redis-server', '-'],
    { ...options, onLines },
    {
      // Every user of the host can read arguments.
      input: `${settings}requirepass ${access.password}\n`,
      prefix: alone,
      cwd: root,
      logsToStdout: true,
      errors: /Bad file format|Can't handle|No space left/,
      advice: [[/Bad file format/, `repair the file in ${root}, or restore a snapshot`]],
    },
  );
  const path = `/proc/${child.pid}/cwd/${redisSocket}`;
  const endpoint = () => ((child.exitCode ?? child.signalCode) === null ? { path } : undefined);
  const stop = async (): Promise<void> => {
    child.kill('SIGTERM');
    const error = await failure;
    if (error !== null) throw error;
  };
  while (!signal?.aborted && (await Promise.race([failure, sleep(20)])) === undefined)
    if (isReady) return { exited: failure, endpoint, stop };
  if (!signal?.aborted && (await failure)?.message.includes('Bad file format') && repairLogs(root))
    return startRedis(state, options);
  await stop();
  throw new ClusterError('unavailable', 'Redis was stopped during its start');
}
