/** Starts a program of a release: the service itself, or its `exec` check. */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { setPriority } from 'node:os';
import { dirname, isAbsolute } from 'node:path';
import type { Readable } from 'node:stream';
import { readBootId, readStat } from '../../base/boot.ts';
import { errno, quietly } from '../../base/files.ts';
import type { Exit } from '../../host/managers/supervisor/daemon-process.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ServiceLimits, ServiceSpec } from '../../ports/services.ts';
import { readEnvFile } from '../env-file.ts';
import { expandArgv } from '../spec.ts';
import type { ServicePaths } from './layout.ts';
import { endFamily, type Family, markVariable } from './processes.ts';

/** Only PATH comes from the user's own environment, because it locates their interpreters. */
export function serviceEnvironment(
  paths: Pick<ServicePaths, 'state' | 'envFile'>,
  spec: ServiceSpec,
  port: number | null,
): Record<string, string> {
  const path = [
    ...(process.env.PATH ?? '').split(':'),
    dirname(process.execPath),
    '/usr/local/bin',
    '/usr/bin',
    '/bin',
  ];
  return {
    PATH: [...new Set(path.filter(isAbsolute))].join(':'),
    LANG: 'C.UTF-8',
    HOME: paths.state,
    // Python would write __pycache__ into the release, and hold back its output.
    PYTHONDONTWRITEBYTECODE: '1',
    PYTHONUNBUFFERED: '1',
    ...spec.env,
    ...readEnvFile(paths.envFile).values,
    STATE_DIRECTORY: paths.state,
    ...(port === null ? {} : { PORT: String(port) }),
  };
}

export interface LaunchOptions {
  argv: string[];
  cwd: string;
  env: Record<string, string>;
  limits: ServiceLimits;
  mark: string;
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

/** Starts the program in a new session. Never throws. */
export function launch(options: LaunchOptions): Launched {
  const { cwd, limits, mark, clock, onLines } = options;
  const env = { ...options.env, [markVariable]: mark };
  const limited = limits.openFiles !== undefined && existsSync(prlimit);
  const prefix = limited ? [prlimit, `--nofile=${limits.openFiles}`, '--'] : [];
  const [file = '', ...args] = [...prefix, ...expandArgv(options.argv, env)];
  const family: Family = { mark, main: null, known: [] };
  const streams: Readable[] = [];
  const exited = new Promise<Exit>((resolve, reject) => {
    const child = spawn(file, args, { cwd, env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
    child.once('error', reject).once('exit', (exitCode, signal) => resolve({ exitCode, signal }));
    const { pid } = child;
    if (pid === undefined) return;
    family.main = { pid, startTime: readStat(pid)?.startTime ?? '', bootId: readBootId() };
    streams.push(child.stdout, child.stderr);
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

/** Splits lines after 16,384 characters, so that output without a line break cannot fill the memory. */
function readLines(stream: Readable, onLines: (lines: string[]) => void): Promise<void> {
  let rest = '';
  stream.setEncoding('utf8').on('error', () => {});
  stream.on('data', (chunk: string) => {
    const lines = (rest + chunk).split(/\r?\n/).flatMap((line) => line.match(/.{1,16384}/gs) ?? ['']);
    rest = lines.pop() ?? '';
    onLines(lines.filter((line) => line !== ''));
    // A flood of output must leave time for the deadlines of other services.
    stream.pause();
    setImmediate(() => stream.resume());
  });
  return new Promise((resolve) => {
    stream.once('close', () => {
      if (rest !== '') onLines([rest]);
      resolve();
    });
  });
}
