/**
 * One run of the daemon: run the guard, start the daemon, watch it until it exits or an order arrives, and clean up.
 * Watching covers trial deadlines, the installed release, the base directory and a due handover.
 */
import { orElse } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { guardLimitMs } from '../../guard/trial/guard-process.ts';
import { checkDueInMs, runsOtherRelease, watchDeadlines } from '../../guard/trial/watch.ts';
import {
  type Daemon,
  type Exit,
  endGroup,
  forgetDaemon,
  recordExit,
  rotateLog,
  startDaemon,
  stopDaemon,
} from './daemon-process.ts';
import { damageEnv, type GuardRun, guardRun } from './guard-runner.ts';
import { orderOf, type SupervisorState, sendHeartbeat, setOrder, stopping, wakeUp } from './state.ts';

/** Starts the daemon unless it is running, and supervises it until it exits or is handed over. */
export async function runDaemonOnce(state: SupervisorState): Promise<void> {
  const daemon = state.daemon ?? (await begin(state));
  if (daemon === null) return;
  state.phase = 'running';
  const exit = await untilEnd(state, daemon);
  if (exit !== null) await cleanUp(state, daemon, exit);
}

/** Asks the guard which release to run, and starts it. Returns null if nothing was started. */
async function begin(state: SupervisorState): Promise<Daemon | null> {
  const { base, clock, logger, settings } = state;
  state.phase = 'starting';
  state.order = null;
  if (!baseExists(state)) {
    await pause(state);
    return null;
  }
  await state.ownership.ensure();
  sendHeartbeat(state, guardTakesMs(state));
  const { result, by } = await guardRun(base, 'start', settings.guardTimeoutMs, logger);
  state.lastGuard = [result.action, ...result.notes].join('; ');
  logger.info({ guard: by, action: result.action, release: result.release, notes: result.notes }, 'guard');
  // An order arrived while the guard ran. The guard may have read the disk before the switch, so run it again.
  if (orderOf(state) !== null) return null;
  if (result.run === null) {
    state.phase = 'stuck';
    logger.error({ notes: result.notes }, 'no release can be started: stage a release into releases/');
    await pause(state);
    return null;
  }
  const daemon = startDaemon({
    base,
    run: result.run,
    release: result.release,
    args: ['daemon', '--config', state.configFile],
    // The pid is not updated after a handover. The daemon only uses it to tell that it is supervised.
    env: {
      ...process.env,
      CLAUDECLUSTER_SUPERVISOR_PID: String(process.pid),
      CLAUDECLUSTER_BASE: base,
      // By default each thread gets a memory arena of its own, and keeps what it once needed.
      MALLOC_ARENA_MAX: '1',
      ...damageEnv(result),
    },
    clock,
    logMaxBytes: settings.logMaxBytes,
  });
  state.daemon = daemon;
  state.child = daemon;
  state.starts += 1;
  sendHeartbeat(state, settings.pollMs);
  return daemon;
}

/** Returns the daemon's exit status, or null if it keeps running under another supervisor. */
async function untilEnd(state: SupervisorState, daemon: Daemon): Promise<Exit | null> {
  const ended = new AbortController();
  const exited = daemon.exited.then((exit) => {
    ended.abort();
    wakeUp(state);
    return exit;
  });
  await watch(state, daemon, ended.signal);
  if (ended.signal.aborted) return exited;
  if (orderOf(state)?.kind === 'hand-over') return null;
  state.phase = 'stopping';
  const back = orderOf(state)?.kind === 'rolled-back';
  const graceMs = back ? state.settings.rollbackGraceMs : state.settings.stopTimeoutMs;
  sendHeartbeat(state, graceMs);
  return stopDaemon(daemon, graceMs, state.clock);
}

async function cleanUp(state: SupervisorState, daemon: Daemon, exit: Exit): Promise<void> {
  const { base, clock, logger, settings } = state;
  recordExit(base, daemon, exit, clock);
  const left = await endGroup(daemon.identity, 500, clock);
  forgetDaemon(base);
  state.daemon = null;
  const order = orderOf(state);
  logger.info({ ...exit, release: daemon.release, left, why: order?.why ?? 'not requested' }, 'daemon exited');
  if (order !== null) {
    state.backoffMs = settings.backoffMinMs;
    return;
  }
  if (clock.nowMs() - daemon.startedAtMs >= settings.backoffResetMs) state.backoffMs = settings.backoffMinMs;
  await pause(state);
}

/** Waits for the restart backoff. An order or a trial deadline ends the wait early (P3). */
async function pause(state: SupervisorState): Promise<void> {
  state.phase = state.phase === 'stuck' ? 'stuck' : 'waiting';
  sendHeartbeat(state, state.backoffMs);
  const until = state.clock.nowMs() + Math.min(state.backoffMs, deadlineInMs(state));
  state.backoffMs = Math.min(state.backoffMs * 2, state.settings.backoffMaxMs);
  while (state.order === null && state.clock.nowMs() < until) {
    await state.clock.sleep(until - state.clock.nowMs(), state.wake.signal);
  }
}

/** An overdue check does not shorten the backoff, because the previous start already failed to resolve it. */
function deadlineInMs({ base, clock, bootId }: SupervisorState): number {
  const dueInMs = orElse(() => checkDueInMs(base, clock, bootId), null) ?? 0;
  return dueInMs > 0 ? Math.ceil(dueInMs) : Number.POSITIVE_INFINITY;
}

/** Logs an unexpected error. Supervision continues with the running daemon (P3). */
export async function handleInternalError(state: SupervisorState, thrown: unknown): Promise<void> {
  const stack = thrown instanceof Error ? thrown.stack : String(thrown);
  state.logger.error({ stack }, 'internal error; the supervisor keeps running');
  if (!stopping(state)) state.order = null;
  await state.clock.sleep(state.settings.pollMs);
}

/** Stops the daemon if it is running. */
export async function stopRun(state: SupervisorState, why: string): Promise<void> {
  setOrder(state, { kind: 'stop', why });
  if (state.daemon !== null) await runDaemonOnce(state);
}

const readProblem = 'cannot read the trial; running the guard instead';

/** The worst case in ms: three guards are each verified and run, plus a margin for a slow lock or disk. */
export function guardTakesMs({ base, settings }: SupervisorState): number {
  return 6 * guardLimitMs(base, settings.guardTimeoutMs) + 20_000;
}

/** Returns when the daemon has exited or there is an order, from outside or from this loop. */
export async function watch(state: SupervisorState, daemon: Daemon, ended: AbortSignal): Promise<void> {
  const { base, bootId, clock, settings, problems } = state;
  const isStopped = (): boolean => ended.aborted || state.order !== null;
  let otherSeen = 0;
  await watchDeadlines({
    base,
    bootId,
    clock,
    pollMs: settings.pollMs,
    async refresh() {
      if (!baseExists(state)) return false;
      await state.ownership.ensure();
      return true;
    },
    runGuard: () => runCheck(state),
    // A check that changed nothing has logged the reason, and needs an operator.
    holdOffMs: () => 2 * settings.pollMs,
    restartIfNeeded(_dueInMs, check) {
      // On a read-only disk every check requests a restart, even if the wanted release is already running.
      if (check?.restart && check.result.run !== daemon.run && check.result.run !== null)
        setOrder(state, { kind: 'rolled-back', why: check.result.notes.join('; ') });
      if (check !== null && isStopped()) return;
      // Require two polls in a row, because a node command may be between its switch and its restart request.
      otherSeen = runsOtherRelease(base, daemon.release) ? otherSeen + 1 : 0;
      if (otherSeen >= 2) setOrder(state, { kind: 'restart', why: 'dist no longer points to the running release' });
      rotateLog(nodePaths(base).daemonLog, settings.logMaxBytes);
      state.pollSuccessor();
    },
    afterPoll() {
      sendHeartbeat(state, settings.pollMs);
      return isStopped();
    },
    isStopped,
    sleep: (ms) => clock.sleep(ms, state.wake.signal),
    onRead: (error) => (error === null ? problems.resolved(readProblem) : problems.report(readProblem, error)),
  });
}

/**
 * Returns whether decisions can be based on the base directory. While it is missing, nothing is decided or created.
 * Once it counts as deleted, the daemon and the supervisor stop.
 */
export function baseExists(state: SupervisorState): boolean {
  const seen = state.baseMonitor.check();
  const problem = 'the base directory is missing';
  if (seen === 'gone' && state.gone === '') {
    state.gone = state.baseMonitor.why();
    setOrder(state, { kind: 'stop', why: `the base directory is gone: ${state.gone}` });
  }
  if (seen === 'missing') state.problems.report(problem, state.baseMonitor.why());
  if (seen === 'there') state.problems.resolved(problem);
  // An unreadable directory may hold an expired trial, so the guard decides from what it can read.
  return seen === 'there' || seen === 'unreadable';
}

async function runCheck(state: SupervisorState): Promise<GuardRun> {
  sendHeartbeat(state, guardTakesMs(state));
  const check = await guardRun(state.base, 'check', state.settings.guardTimeoutMs, state.logger);
  const { action, notes } = check.result;
  state.lastGuard = [action, ...notes].join('; ');
  if (action !== 'nothing') state.logger.warn({ guard: check.by, action, notes }, 'guard check');
  return check;
}
