/** Starts, finds and stops the processes of a local cluster. Uses sockets and /proc, never a pid file. */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, realpathSync } from 'node:fs';
import { basename, dirname, join, sep } from 'node:path';
import { openFile } from '../../base/open-file.ts';
import { nodePaths } from '../../base/paths.ts';
import type { Clock } from '../../ports/clock.ts';
import { createSupervisorClient } from '../../supervisor/node/control-socket.ts';
import { stopServiceSupervisor } from '../../supervisor/services/control.ts';
import type { DevNode } from './layout.ts';

/** The supervisor gives its daemon 10 s to stop. After this wait, the remaining processes are killed. */
const stopWaitMs = 20_000;
const killWaitMs = 3_000;

export interface Supervised {
  nodeId: string;
  child: ChildProcess;
  /** How the process exited; null while it runs. */
  ended: string | null;
}

function supervisorLog(node: DevNode): string {
  return join(nodePaths(node.base).log, 'supervisor.log');
}

/**
 * Starts a node's supervisor in a new session, so that it outlives this process and its terminal. Like everything that
 * watches a trial, it runs from the known-good release, so that a broken release cannot prevent its own rollback.
 */
export function startSupervisor(node: DevNode, execPath: string, env: Record<string, string | undefined>): Supervised {
  const paths = nodePaths(node.base);
  mkdirSync(paths.log, { recursive: true });
  const release = existsSync(join(paths.distBak, 'index.js')) ? paths.distBak : paths.dist;
  using log = openFile(supervisorLog(node), 'a');
  const argv = [join(release, 'index.js'), 'supervise', '--config', join(node.base, 'config.yaml')];
  const child = spawn(execPath, argv, { cwd: node.base, env, detached: true, stdio: ['ignore', log.fd, log.fd] });
  const supervised: Supervised = { nodeId: node.nodeId, child, ended: null };
  child.once('error', (error) => {
    supervised.ended = error.message;
  });
  child.once('exit', (code, signal) => {
    supervised.ended = signal ?? `exit code ${code}`;
  });
  child.unref();
  return supervised;
}

/** Checks whether the node's supervisor responds. */
export async function isSupervised(node: DevNode): Promise<boolean> {
  return createSupervisorClient(node.base, 2000)
    .status()
    .then(
      () => true,
      () => false,
    );
}

/**
 * Stops every node and waits for its processes to exit. Processes that are late or have no supervisor are found in
 * /proc and killed. Returns a description of each killed process.
 */
export async function stopNodes(nodes: DevNode[], clock: Clock): Promise<string[]> {
  await Promise.all(
    nodes.map((node) =>
      createSupervisorClient(node.base, 5000)
        .stop()
        .catch(() => undefined),
    ),
  );
  const supervised = await waitUntil(clock, stopWaitMs, async () => {
    const answers = await Promise.all(nodes.map(isSupervised));
    return !answers.includes(true) && nodes.flatMap(supervisorsOf).length === 0;
  });
  const left = nodes.flatMap(processesOf);
  const killed = left.map(({ pid, argv }) => `${pid}: ${argv.join(' ')}`);
  for (const { pid } of left) signal(pid, supervised ? 'SIGTERM' : 'SIGKILL');
  if (left.length > 0 && !(await waitUntil(clock, killWaitMs, () => nodes.flatMap(processesOf).length === 0))) {
    for (const { pid } of nodes.flatMap(processesOf)) signal(pid, 'SIGKILL');
    await waitUntil(clock, killWaitMs, () => nodes.flatMap(processesOf).length === 0);
  }
  // Services come last, because a running daemon would start them again.
  await Promise.all(nodes.map((node) => stopServiceSupervisor(node.base, clock)));
  return killed;
}

async function waitUntil(clock: Clock, atMostMs: number, done: () => boolean | Promise<boolean>): Promise<boolean> {
  const until = clock.nowMs() + atMostMs;
  for (;;) {
    if (await done()) return true;
    if (clock.nowMs() >= until) return false;
    await clock.sleep(50);
  }
}

interface FoundProcess {
  pid: number;
  argv: string[];
}

/** Finds a node's supervisor, daemon and etcd by command line. Ignores processes that only mention the directory. */
export function processesOf(node: DevNode): FoundProcess[] {
  const config = join(node.base, 'config.yaml');
  const data = join(nodePaths(node.base).data, 'etcd');
  return commandLines().filter(({ argv }) => {
    const isEtcd = basename(argv[0] ?? '') === 'etcd';
    if (isEtcd)
      return argv.some((word) => word === data || word === `--data-dir=${data}` || word.startsWith(data + sep));
    const isNodeProcess = argv.includes('daemon') || argv.includes('supervise');
    return isNodeProcess && argv[argv.indexOf('--config') + 1] === config;
  });
}

function supervisorsOf(node: DevNode): FoundProcess[] {
  return processesOf(node).filter(({ argv }) => argv.includes('supervise'));
}

function commandLines(): FoundProcess[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name) && Number(name) !== process.pid)
    .map((name) => ({ pid: Number(name), argv: argvOf(name) }))
    .filter(({ argv }) => argv.length > 0);
}

function argvOf(pid: string): string[] {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').filter(Boolean);
  } catch {
    return [];
  }
}

function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch {
    // The process has already exited.
  }
}

/** Resolves links in a path that need not exist yet, so that it can be compared with command lines. */
export function canonical(dir: string): string {
  try {
    return realpathSync(dir);
  } catch {
    const parent = dirname(dir);
    return parent === dir ? dir : join(canonical(parent), basename(dir));
  }
}
