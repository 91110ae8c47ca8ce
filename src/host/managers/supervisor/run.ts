/** One run of the daemon: guard, start, wait for its end or an order, and clean up behind it. */
import { quietly } from '../../../base/files.ts';
import { type Daemon, type Exit, endGroup, forgetDaemon, noteExit, startDaemon, stopDaemon } from './child.ts';
import { checkDueInMs, damageTold, guardRun } from './guard-watch.ts';
import { beat, give, orderOf, type State, stopping, wakeUp } from './state.ts';
import { baseIsThere, guardTakesMs, watch } from './watch.ts';

/** Starts the daemon unless it is running, and supervises it until it exits or is handed over. */
export async function oneRun(state: State): Promise<void> {
  const daemon = state.daemon ?? (await begin(state));
  if (daemon === null) return;
  state.phase = 'running';
  const exit = await untilEnd(state, daemon);
  if (exit !== null) await cleanUp(state, daemon, exit);
}

/** Asks the guard which release to run, and starts it. Returns null if nothing was started. */
async function begin(state: State): Promise<Daemon | null> {
  const { base, clock, logger, settings } = state;
  state.phase = 'starting';
  state.order = null;
  if (!baseIsThere(state)) {
    await pause(state);
    return null;
  }
  await state.presence.ensure();
  beat(state, guardTakesMs(state));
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
      ...damageTold(result),
    },
    clock,
    logMaxBytes: settings.logMaxBytes,
  });
  state.daemon = daemon;
  state.child = daemon;
  state.starts += 1;
  beat(state, settings.pollMs);
  return daemon;
}

/** Returns the daemon's exit status, or null if it keeps running under another supervisor. */
async function untilEnd(state: State, daemon: Daemon): Promise<Exit | null> {
  const ended = new AbortController();
  const byItself = daemon.exited.then((exit) => {
    ended.abort();
    wakeUp(state);
    return exit;
  });
  await watch(state, daemon, ended.signal);
  if (ended.signal.aborted) return byItself;
  if (orderOf(state)?.kind === 'hand-over') return null;
  state.phase = 'stopping';
  const back = orderOf(state)?.kind === 'rolled-back';
  const graceMs = back ? state.settings.rollbackGraceMs : state.settings.stopTimeoutMs;
  beat(state, graceMs);
  return stopDaemon(daemon, graceMs, state.clock);
}

async function cleanUp(state: State, daemon: Daemon, exit: Exit): Promise<void> {
  const { base, clock, logger, settings } = state;
  noteExit(base, daemon, exit, clock);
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
async function pause(state: State): Promise<void> {
  state.phase = state.phase === 'stuck' ? 'stuck' : 'waiting';
  beat(state, state.backoffMs);
  const until = state.clock.nowMs() + Math.min(state.backoffMs, deadlineInMs(state));
  state.backoffMs = Math.min(state.backoffMs * 2, state.settings.backoffMaxMs);
  while (state.order === null && state.clock.nowMs() < until) {
    await state.clock.sleep(until - state.clock.nowMs(), state.wake.signal);
  }
}

/** An overdue check does not shorten the backoff, because the previous start already failed to resolve it. */
function deadlineInMs({ base, clock, bootId }: State): number {
  let dueInMs = 0;
  quietly(() => {
    dueInMs = checkDueInMs(base, clock, bootId) ?? 0;
  });
  return dueInMs > 0 ? Math.ceil(dueInMs) : Number.POSITIVE_INFINITY;
}

/** Logs an unexpected error. Supervision continues with the running daemon (P3). */
export async function afterFault(state: State, thrown: unknown): Promise<void> {
  const stack = thrown instanceof Error ? thrown.stack : String(thrown);
  state.logger.error({ stack }, 'internal error; the supervisor keeps running');
  if (!stopping(state)) state.order = null;
  await state.clock.sleep(state.settings.pollMs);
}

/** Stops the daemon if it is running. */
export async function stopRun(state: State, why: string): Promise<void> {
  give(state, { kind: 'stop', why });
  if (state.daemon !== null) await oneRun(state);
}
