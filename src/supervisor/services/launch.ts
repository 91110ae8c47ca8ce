/** Starts a program of a release: the service itself, its `exec` check, or a job. */

import { execFileSync, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { closeSync, constants, existsSync, openSync, rmSync } from 'node:fs';
import { Socket } from 'node:net';
import { setPriority, tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { readBootId, readStat } from '../../base/boot.ts';
import { errno, quietly } from '../../base/files.ts';
import { within } from '../../base/within.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ServiceLimits } from '../../ports/services.ts';
import { type Destination, type Entry, invocationOf } from '../../sandbox/image/enter.ts';
import { explain } from '../../sandbox/launch.ts';
import { readLines } from '../../sandbox/read-lines.ts';
import { type Expansion, expandArgv } from '../../services/expand.ts';
import { endFamily, type Family, markVariable } from '../../services/process-tracking.ts';
import type { Exit } from '../node/daemon-process.ts';

export interface LaunchOptions extends Partial<Destination> {
  argv: string[];
  /** For an image. Default: 'entrypoint'. */
  entry?: Entry;
  expansion?: Expansion;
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
  /** Ends all its processes and reads the rest of their output. The arguments and the result are those of `endFamily`. */
  end(graceMs: () => number, first?: NodeJS.Signals): Promise<number>;
}

const prlimit = '/usr/bin/prlimit';
/** systemd's protocol names the process that may use the socket, and only that process knows its id in time. */
const announceSocket = ['/bin/sh', '-c', 'export LISTEN_FDS=1 LISTEN_PID=$$; exec "$@"', 'claudecluster'];

/** The words before a command that apply the limits which the kernel enforces. */
export const limitWrapper = ({ openFiles }: ServiceLimits): string[] =>
  openFiles !== undefined && existsSync(prlimit) ? [prlimit, `--nofile=${openFiles}`, '--'] : [];

/** Starts the program in a new session. Never throws. */
export function launch(options: LaunchOptions): Launched {
  const { cwd, limits, mark, clock, onLines, socket, spec = {}, image, entry = 'entrypoint' } = options;
  const env = { ...options.env, [markVariable]: mark };
  const prefix = limitWrapper(limits);
  if (socket !== undefined) prefix.push(...announceSocket);
  const family: Family = { mark, main: null, known: [] };
  const pipe = openPipe();
  const streams: Readable[] = pipe === null ? [] : [pipe.reader];
  const exited = new Promise<Exit>((resolve, reject) => {
    const invocation = invocationOf(expandArgv(options.argv, env, options.expansion), { spec, env, image }, entry);
    const [file = '', ...args] = [...prefix, ...invocation.argv];
    const child = spawn(file, args, {
      cwd,
      env: invocation.env,
      detached: true,
      stdio: ['ignore', pipe?.writer ?? 'pipe', pipe?.writer ?? 'pipe', socket ?? 'ignore'],
    });
    child.once('error', reject).once('exit', (exitCode, signal) => resolve({ exitCode, signal }));
    const { pid } = child;
    if (pid === undefined) return;
    family.main = { pid, startTime: readStat(pid)?.startTime ?? '', bootId: readBootId() };
    streams.push(...[child.stdout, child.stderr].filter((stream) => stream !== null));
    // A CPU quota needs a control group. A lower priority at least protects the nodes.
    if (limits.cpuPercent !== undefined) quietly(() => setPriority(pid, 10));
  }).catch((error: unknown) => {
    const why = errno(error) === 'ENOENT' ? 'not found' : errno(error) || explain(error);
    onLines([`cannot run ${options.argv[0]}: ${why}`]);
    return { exitCode: 127, signal: null };
  });
  if (pipe !== null) closeSync(pipe.writer);
  const drained = Promise.all(streams.map((stream) => readLines(stream, onLines)));
  const end = async (graceMs: () => number, first?: NodeJS.Signals): Promise<number> => {
    const found = await endFamily(family, graceMs, clock, first);
    await within(clock, 1000, drained);
    for (const stream of streams) stream.destroy();
    return found;
  };
  return { family, exited, end };
}

/**
 * Node.js gives a child sockets, and Linux cannot open a socket as /dev/stdout. Returns null if no real pipe can be
 * created, as on a full disk.
 */
function openPipe(): { reader: Readable; writer: number } | null {
  const path = join(tmpdir(), `claudecluster-output-${randomUUID()}`);
  let reader: Socket | undefined;
  try {
    execFileSync('mkfifo', ['-m', '600', path], { stdio: 'ignore' });
    reader = new Socket({ fd: openSync(path, constants.O_RDONLY | constants.O_NONBLOCK), writable: false });
    return { reader, writer: openSync(path, constants.O_WRONLY) };
  } catch {
    reader?.destroy();
    return null;
  } finally {
    quietly(() => rmSync(path));
  }
}
