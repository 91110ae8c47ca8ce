// Removes what a part leaves behind: vitest runs no hook after a signal. Import only Node.js builtins here.
//
// Each part has a directory, which its processes know as TMPDIR and TEST_PART. That tells its files, mounts and
// processes from those of other runs. For anything else, the part records a command with `undoAfterPart`.
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

/** It is short, because the path of a socket has a length limit. */
const prefix = 'ccp-';

/** Creates the directory of a part that this process runs. */
export function makePartDir() {
  const dir = mkdtempSync(join(realpathSync(tmpdir()), prefix));
  const owner = { pid: process.pid, started: processOf(process.pid)?.started, namespace: pidNamespace() };
  writeFileSync(join(dir, 'owner'), JSON.stringify(owner), { mode: 0o600 });
  mkdirSync(join(dir, 'undo'), { mode: 0o700 });
  // Some tests run as another user.
  chmodSync(dir, 0o1777);
  return dir;
}

/**
 * Call it before you create something outside TMPDIR. The command also runs if the test has cleaned up, and may fail.
 * @param {string[]} argv
 */
export function undoAfterPart(...argv) {
  const dir = process.env.TEST_PART;
  if (dir) writeFileSync(join(dir, 'undo', randomUUID()), JSON.stringify(argv));
}

/** Cleans up after this user's parts whose runner was killed. */
export async function cleanUpAbandoned() {
  const parent = realpathSync(tmpdir());
  for (const name of readdirSync(parent).filter((one) => one.startsWith(prefix))) {
    const dir = join(parent, name);
    if (![dir, join(dir, 'owner')].every(isOwn)) continue;
    const owner = readJson(join(dir, 'owner'));
    if (owner?.namespace === pidNamespace() && processOf(owner.pid)?.started !== owner.started) await cleanUp(dir);
  }
}

/** @param {string} dir */
export async function cleanUp(dir) {
  await endProcesses(dir);
  const undo = join(dir, 'undo');
  for (const name of (isOwn(undo) && attempt(() => readdirSync(undo))) || []) {
    const argv = readJson(join(undo, name));
    if (argv) await run(argv);
  }
  for (const path of mountPoints().reverse()) if (path.startsWith(`${dir}/`)) await run(['umount', '--lazy', path]);
  // Releases are read-only.
  if (process.getuid?.() !== 0) await run(['chmod', '-R', 'u+rwX', dir]);
  await run(['rm', '-rf', '--one-file-system', dir]);
}

/**
 * Asks the processes with the part's variables to end. Then kills them and their descendants, which may have another
 * environment.
 * @param {string} dir
 */
async function endProcesses(dir) {
  /** @type {(one: { pid: number }) => boolean} */
  const isMarked = ({ pid }) =>
    (attempt(() => readFileSync(`/proc/${pid}/environ`, 'utf8')) ?? '')
      .split('\0')
      .some((variable) => variable === `TEST_PART=${dir}` || variable === `TMPDIR=${dir}`);
  /** @type {Map<number, string>} The start times tell a process from a later one with its pid. */
  const known = new Map();
  const remaining = () => {
    const all = readdirSync('/proc').flatMap((name) => processOf(Number(name)) ?? []);
    const found = new Set(all.filter((one) => known.get(one.pid) === one.started || isMarked(one)));
    for (const { pid, started } of found) {
      known.set(pid, started);
      for (const one of all) if (one.parent === pid) found.add(one);
    }
    return [...found];
  };
  /** @type {(limitMs: number, isBusy: () => boolean) => Promise<void>} */
  const waitWhile = async (limitMs, isBusy) => {
    const untilMs = performance.now() + limitMs;
    while (isBusy() && performance.now() < untilMs) await sleep(200);
  };
  for (const { pid } of remaining().filter(isMarked)) attempt(() => process.kill(pid, 'SIGTERM'));
  if (known.size === 0) return;
  await waitWhile(30_000, () => remaining().some(isMarked));
  await waitWhile(
    10_000,
    () => remaining().filter(({ pid }) => attempt(() => process.kill(pid, 'SIGKILL'))).length > 0,
  );
}

/**
 * Returns undefined for a process that has ended.
 * @param {number} pid
 */
function processOf(pid) {
  const stat = attempt(() => readFileSync(`/proc/${pid}/stat`, 'utf8'));
  const fields = stat?.slice(stat.lastIndexOf(')') + 2).split(' ');
  return fields && fields[0] !== 'Z' ? { pid, parent: Number(fields[1]), started: fields[19] ?? '' } : undefined;
}

const pidNamespace = () => readlinkSync('/proc/self/ns/pid');

const mountPoints = () =>
  readFileSync('/proc/self/mounts', 'utf8')
    .split('\n')
    .map((line) => (line.split(' ')[1] ?? '').replaceAll('\\040', ' '));

/** @param {string} path */
const isOwn = (path) => attempt(() => lstatSync(path).uid) === process.getuid?.();

/** @param {string} file It may be half-written. */
const readJson = (file) => attempt(() => JSON.parse(readFileSync(file, 'utf8')));

/** @param {string[]} argv It runs detached, so that a second Ctrl-C does not reach it. */
const run = ([command = '', ...args]) =>
  once(spawn(command, args, { detached: true, stdio: 'ignore' }), 'exit').catch(() => undefined);

/**
 * Returns undefined if the action throws. Processes and files can vanish at any moment.
 * @template T
 * @param {() => T} action
 */
function attempt(action) {
  try {
    return action();
  } catch {
    return undefined;
  }
}
