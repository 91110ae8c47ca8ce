/** Runs the schedules and one-off commands of one service, as their units do on an installed host. */

import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { readBootId, readStat } from '../../base/boot.ts';
import { shortPath } from '../../base/line-socket.ts';
import { nodePaths } from '../../base/paths.ts';
import { within } from '../../base/within.ts';
import type { RunPlan, RunRunner } from '../../guard/service/ports.ts';
import { neverRan } from '../../guard/service/requests/jobs.ts';
import { runStopMs, timedOut } from '../../guard/service/requests/runs.ts';
import type { ServiceExit } from '../../guard/service/start/exit.ts';
import { acceptDaemon, detachedEnd, serveOneOff, shellCodeOf } from '../../sandbox/one-off/serve.ts';
import {
  endFamily,
  exceededLimit,
  type Family,
  markVariable,
  membersOf,
  scanProcesses,
} from '../../services/process-tracking.ts';
import { type Launched, type LaunchOptions, launch, limitWrapper } from './launch.ts';
import { leftoverGraceMs } from './runner.ts';

export interface RunDeps {
  /** The service's base directory. */
  base: string;
  /** Returns the options that would start the release itself, with the run's name on its lines. */
  prepare(plan: RunPlan): Promise<LaunchOptions>;
  importProgram(): string[];
  ended(id: string, exit: ServiceExit): void;
}

interface Run {
  plan: RunPlan;
  options: LaunchOptions;
  family: Family;
  launched?: Launched;
  socket?: Socket | null;
  /** Its reason is the run's `ServiceExit`. The first one counts. */
  over: AbortController;
}

const pollMs = 1_000;
const noStatus = { exitCode: null, signal: null };

export const runSocket = (base: string, id: string): string => join(nodePaths(base).run, `${id}.sock`);

export function createRuns({ base, prepare, importProgram, ended }: RunDeps): RunRunner & { close(): Promise<void> } {
  const running = new Map<string, { over: AbortController; recorded: Promise<void> }>();
  return {
    async start(plan) {
      const { id, schedule } = plan;
      try {
        const mark = `${base}/run/${id}`;
        const options = { ...(await prepare(plan)), mark };
        const run: Run = { plan, options, family: { mark, main: null, known: [] }, over: new AbortController() };
        const { daemon = null } = schedule === null ? await listenForDaemon(runSocket(base, id)) : {};
        const work = daemon === null ? runLogged(run, schedule?.argv ?? []) : runOneOff(run, daemon, importProgram());
        const recorded = follow(run, work).then((exit) => {
          ended(id, exit);
          running.delete(id);
        });
        running.set(id, { over: run.over, recorded });
      } catch (thrown) {
        ended(id, neverRan(thrown));
      }
    },
    stop: async (id) => running.get(id)?.over.abort({ ...noStatus, how: 'requested' }),
    isRunning: async (id) => running.has(id),
    async close() {
      for (const { over } of running.values()) over.abort({ ...noStatus, how: 'by-hand' });
      await Promise.all([...running.values()].map(({ recorded }) => recorded));
    },
  };
}

/** Returns when the daemon can connect. Its socket is unread, so a child can inherit it. Throws errno errors. */
export async function listenForDaemon(path: string, signal?: AbortSignal): Promise<{ daemon: Promise<Socket | null> }> {
  const short = shortPath(path);
  const server = createServer({ pauseOnConnect: true }).listen(short.path);
  const daemon = acceptDaemon(server, signal)
    .catch(() => null)
    .finally(short.done);
  await once(server, 'listening');
  return { daemon };
}

async function runLogged(run: Run, argv: string[], changed: Partial<LaunchOptions> = {}): Promise<ServiceExit> {
  run.launched = launch({ ...run.options, argv, ...changed });
  run.family = run.launched.family;
  return { ...(await run.launched.exited), how: 'itself' };
}

async function runOneOff(run: Run, daemon: Promise<Socket | null>, importProgram: string[]): Promise<ServiceExit> {
  const { cwd, env, image, mark, limits } = run.options;
  run.socket = await daemon;
  if (run.over.signal.aborted) run.socket?.destroy();
  if (run.socket === null) return { ...noStatus, how: 'never-ran' };
  const result = await serveOneOff(run.socket, {
    cwd,
    env: { ...env, [markVariable]: mark },
    spec: run.plan.spec,
    image,
    version: run.plan.spec.version,
    wrapper: limitWrapper(limits),
    importProgram,
    onSpawn(pid) {
      run.family.main = { pid, startTime: readStat(pid)?.startTime ?? '', bootId: readBootId() };
    },
  });
  if (typeof result === 'number') return { how: 'itself', exitCode: result, signal: null };
  if (run.over.signal.aborted) return run.over.signal.reason;
  // `launch` expands variables, and reads `$$` as a dollar sign.
  const literal = result.argv.map((word) => word.split('$').join('$$'));
  return runLogged(run, literal, { expansion: {}, entry: result.entry });
}

/** Enforces the timeout and the limits, and ends all processes of the run. */
async function follow(run: Run, work: Promise<ServiceExit>): Promise<ServiceExit> {
  const { clock, limits, onLines } = run.options;
  const { signal } = run.over;
  const untilMs = clock.nowMs() + (run.plan.schedule?.timeoutMs ?? Number.POSITIVE_INFINITY);
  let graceMs = runStopMs;
  void work.then((exit) => {
    if (!signal.aborted) graceMs = leftoverGraceMs;
    run.over.abort(exit);
  });
  for (;;) {
    await clock.sleep(Math.max(0, Math.min(pollMs, untilMs - clock.nowMs())), signal);
    if (clock.nowMs() >= untilMs) run.over.abort(timedOut);
    if (signal.aborted) break;
    run.family.known = membersOf(run.family, scanProcesses());
    const exceeded = exceededLimit(run.family.known, { memoryBytes: totalmem() / 2, tasks: 1024, ...limits });
    if (exceeded === null) continue;
    onLines([`claudecluster: killed: ${exceeded.why}`]);
    graceMs = 0;
    run.over.abort({ ...noStatus, how: 'itself', ...exceeded });
  }
  await (run.launched?.end(() => graceMs) ?? endFamily(run.family, () => graceMs, clock));
  // The client still gets the exit code of a command that was stopped.
  const exit = await within(clock, leftoverGraceMs, work);
  run.socket?.destroy();
  if (exit !== null && run.socket && run.launched)
    onLines([detachedEnd(run.plan.id, shellCodeOf(exit.exitCode, exit.signal))]);
  return signal.reason;
}
