/** Starts a program of a release: the service itself, its `exec` check, or a job. */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { setPriority } from 'node:os';
import type { Readable } from 'node:stream';
import { readBootId, readStat } from '../../base/boot.ts';
import { errno, quietly } from '../../base/files.ts';
import type { Exit } from '../../host/managers/supervisor/daemon-process.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ServiceLimits } from '../../ports/services.ts';
import { readLines } from '../read-lines.ts';
import { expandArgv } from '../spec.ts';
import { endFamily, type Family, markVariable } from './processes.ts';

export interface LaunchOptions {
  argv: string[];
  cwd: string;
  env: Record<string, string>;
  limits: ServiceLimits;
  mark: string;
  /** A listening socket, which the program gets as descriptor 3. */
  socket?: number | undefined;
  clock: Clock;
  onLines(lines: string[]): void;
}

export interface Launched {
  family: Family;
  /** The exit of the main process. A program that cannot be started has exit code 127. */
  exited: Promise<Exit>;
  /** Ends all its processes and reads the rest of their output. Returns how many were running. */
  end(graceMs: () => number): Promise<number>;
}

const prlimit = '/usr/bin/prlimit';
/** systemd's protocol names the process that may use the socket, and only that process knows its id in time. */
const announceSocket = ['/bin/sh', '-c', 'export LISTEN_FDS=1 LISTEN_PID=$$; exec "$@"', 'claudecluster'];

/** Starts the program in a new session. Never throws. */
export function launch(options: LaunchOptions): Launched {
  const { cwd, limits, mark, clock, onLines, socket } = options;
  const env = { ...options.env, [markVariable]: mark };
  const limited = limits.openFiles !== undefined && existsSync(prlimit);
  const prefix = limited ? [prlimit, `--nofile=${limits.openFiles}`, '--'] : [];
  if (socket !== undefined) prefix.push(...announceSocket);
  const [file = '', ...args] = [...prefix, ...expandArgv(options.argv, env)];
  const family: Family = { mark, main: null, known: [] };
  const streams: Readable[] = [];
  const exited = new Promise<Exit>((resolve, reject) => {
    const child = spawn(file, args, {
      cwd,
      env,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe', socket ?? 'ignore'],
    });
    child.once('error', reject).once('exit', (exitCode, signal) => resolve({ exitCode, signal }));
    const { pid } = child;
    if (pid === undefined) return;
    family.main = { pid, startTime: readStat(pid)?.startTime ?? '', bootId: readBootId() };
    streams.push(...[child.stdout, child.stderr].filter((stream) => stream !== null));
    // A CPU quota needs a control group. A lower priority at least protects the nodes.
    if (limits.cpuPercent !== undefined) quietly(() => setPriority(pid, 10));
  }).catch((error: unknown) => {
    onLines([`cannot run ${options.argv[0]}: ${errno(error) === 'ENOENT' ? 'not found' : errno(error)}`]);
    return { exitCode: 127, signal: null };
  });
  const drained = Promise.all(streams.map((stream) => readLines(stream, onLines)));
  const end = async (graceMs: () => number): Promise<number> => {
    const found = await endFamily(family, graceMs, clock);
    await within(clock, 1000, drained);
    for (const stream of streams) stream.destroy();
    return found;
  };
  return { family, exited, end };
}

/** Returns null if `work` takes longer than `ms`. */
export async function within<T>(clock: Clock, ms: number, work: Promise<T>): Promise<T | null> {
  const done = new AbortController();
  return Promise.race([work, clock.sleep(ms, done.signal).then(() => null)]).finally(() => done.abort());
}
