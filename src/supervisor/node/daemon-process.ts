/** Starts and stops the daemon's process group, leaving no process behind. */
import { type ChildProcess, spawn } from 'node:child_process';
import {
  appendFileSync,
  closeSync,
  copyFileSync,
  existsSync,
  openSync,
  renameSync,
  statSync,
  truncateSync,
} from 'node:fs';
import { join } from 'node:path';
import {
  asIdentity,
  groupMembers,
  identify,
  isSameProcess,
  type ProcessIdentity,
  readBootId,
} from '../../base/boot.ts';
import { makeDir, quietly, removeDurable, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { readFields } from '../../base/strict-fields.ts';
import { within } from '../../base/within.ts';
import { startLine } from '../../guard/trial/evidence.ts';
import type { Clock } from '../../ports/clock.ts';

export interface Exit {
  exitCode: number | null;
  signal: string | null;
}

export interface Daemon {
  pid: number;
  identity: ProcessIdentity;
  /** The directory and buildHash of the release that it runs. */
  run: string;
  release: string | null;
  startedAtMs: number;
  exited: Promise<Exit>;
  /** True if another process started it. It is then tracked by its identity, not as a child. */
  adopted: boolean;
  /** Call this when another supervisor takes over, so that the daemon no longer keeps this process alive. */
  detach(): void;
}

export interface StartOptions {
  base: string;
  run: string;
  release: string | null;
  args: string[];
  env: NodeJS.ProcessEnv;
  clock: Clock;
  logMaxBytes: number;
}

export const daemonFile = (base: string): string => join(nodePaths(base).run, 'daemon.json');

/** Copies and truncates the log when it is too large. Writers append, so they continue at the new end. */
export function rotateLog(file: string, maxBytes: number): void {
  quietly(() => {
    if (statSync(file).size <= maxBytes) return;
    if (existsSync(`${file}.1`)) renameSync(`${file}.1`, `${file}.2`);
    copyFileSync(file, `${file}.1`);
    truncateSync(file, 0);
  });
}

/**
 * Starts a release's `index.js` in a new process group, so that its children (etcd) can be stopped with it. Output goes
 * to log/daemon.log. The daemon starts even if the log cannot be opened.
 */
export function startDaemon(options: StartOptions): Daemon {
  const { base, run, release, args, env, clock } = options;
  const paths = nodePaths(base);
  const log = openLog(paths.log, paths.daemonLog, options.logMaxBytes);
  quietly(() => appendFileSync(paths.daemonLog, `${startLine(release ?? 'none', clock.wallIso())}\n`));
  const out = log ?? 'ignore';
  const child = spawn(process.execPath, [join(run, 'index.js'), ...args], {
    cwd: base,
    env,
    detached: true,
    stdio: ['ignore', out, out],
  });
  if (log !== null) closeSync(log);
  const exited = exitOf(child);
  const pid = child.pid ?? 0;
  const identity = identify(pid) ?? { pid, startTime: '0', bootId: readBootId() };
  const startedAtMs = clock.nowMs();
  quietly(() =>
    writeJsonAtomic(daemonFile(base), { ...identity, release, run, startedAt: clock.wallIso(), startedAtMs }),
  );
  return { pid, identity, run, release, startedAtMs, exited, adopted: false, detach: () => child.unref() };
}

function openLog(dir: string, file: string, maxBytes: number): number | null {
  try {
    makeDir(dir);
    rotateLog(file, maxBytes);
    return openSync(file, 'a', 0o600);
  } catch {
    return null;
  }
}

function exitOf(child: ChildProcess): Promise<Exit> {
  return new Promise((resolve) => {
    child.once('error', () => resolve({ exitCode: 127, signal: null }));
    child.once('exit', (exitCode, signal) => resolve({ exitCode, signal }));
  });
}

function signalTo(pid: number, signal: NodeJS.Signals): void {
  // A daemon that failed to spawn has pid 0, and 0 or -0 would signal our own group.
  if (pid !== 0 && !Object.is(pid, -0)) quietly(() => process.kill(pid, signal));
}

/** Sends SIGTERM to the daemon only, which stops etcd itself, and SIGKILL to the group after `graceMs`. */
export async function stopDaemon(daemon: Daemon, graceMs: number, clock: Clock): Promise<Exit> {
  // A child keeps its pid until we reap it, but the pid of an adopted daemon may have been reused.
  const isSameDaemon = (): boolean => !daemon.adopted || isSameProcess(daemon.identity);
  if (isSameDaemon()) signalTo(daemon.pid, 'SIGTERM');
  const exit = await within(clock, graceMs, daemon.exited);
  if (exit !== null) return exit;
  if (isSameDaemon()) signalTo(-daemon.pid, 'SIGKILL');
  return daemon.exited;
}

/**
 * Stops the rest of a group whose leader has exited: SIGTERM, then SIGKILL after `graceMs`. Returns the process count.
 */
export async function endGroup(leader: ProcessIdentity, graceMs: number, clock: Clock): Promise<number> {
  const left = groupMembers(leader).length;
  if (left === 0) return 0;
  for (const pid of groupMembers(leader)) signalTo(pid, 'SIGTERM');
  if (!(await gone(leader, graceMs, clock))) {
    for (const pid of groupMembers(leader)) signalTo(pid, 'SIGKILL');
    await gone(leader, 2000, clock);
  }
  return left;
}

async function gone(leader: ProcessIdentity, withinMs: number, clock: Clock): Promise<boolean> {
  const until = clock.nowMs() + withinMs;
  while (groupMembers(leader).length > 0) {
    if (clock.nowMs() >= until) return false;
    await clock.sleep(20);
  }
  return true;
}

/** Stops the group that a previous supervisor left behind, after checking its identity. Returns the process count. */
export async function stopLeftovers(base: string, graceMs: number, clock: Clock): Promise<number> {
  const identity = asIdentity(readFields(daemonFile(base)));
  const left = identity === null ? 0 : await endLeader(identity, graceMs, clock);
  forgetDaemon(base);
  return left;
}

async function endLeader(leader: ProcessIdentity, graceMs: number, clock: Clock): Promise<number> {
  const members = groupMembers(leader);
  if (!members.includes(leader.pid)) return endGroup(leader, 500, clock);
  signalTo(leader.pid, 'SIGTERM');
  const until = clock.nowMs() + graceMs;
  while (groupMembers(leader).includes(leader.pid) && clock.nowMs() < until) await clock.sleep(20);
  await endGroup(leader, 500, clock);
  return members.length;
}

/** Removes the record of a daemon that has exited. */
export function forgetDaemon(base: string): void {
  quietly(() => removeDurable(daemonFile(base)));
}

/** Writes run/last-exit.json, which becomes part of the rollback evidence. */
export function recordExit(base: string, daemon: Daemon, exit: Exit, clock: Clock): void {
  const upMs = clock.nowMs() - daemon.startedAtMs;
  quietly(() => {
    const { release, pid } = daemon;
    writeJsonAtomic(nodePaths(base).lastExit, { release, pid, ...exit, upMs, at: clock.wallIso() });
  });
}
