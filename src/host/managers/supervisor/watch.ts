/** While a daemon runs: deadlines, the installed release, the base itself, and who is to supervise. */
import { nodePaths } from '../../../base/paths.ts';
import { guardLimitMs } from '../../../trial/guard-process.ts';
import { type Daemon, rotateLog } from './child.ts';
import { checkDueInMs, guardRun, runsOther } from './guard-watch.ts';
import { beat, give, type State } from './state.ts';

const readMatter = 'cannot read the trial; running the guard instead';

/** The worst case in ms: three guards are each verified and run, plus a margin for a slow lock or disk. */
export function guardTakesMs({ base, settings }: State): number {
  return 6 * guardLimitMs(base, settings.guardTimeoutMs) + 20_000;
}

/** Returns when the daemon has exited or there is an order, from outside or from this loop. */
export async function watch(state: State, daemon: Daemon, ended: AbortSignal): Promise<void> {
  const { clock, settings } = state;
  const turn = createTurn(state, daemon);
  while (!ended.aborted && state.order === null) {
    const waitMs = await turn();
    beat(state, settings.pollMs);
    if (state.order === null && !ended.aborted) await clock.sleep(waitMs, state.wake.signal);
  }
}

/** Creates one poll, which returns the ms until the next one. It never throws for disk errors. */
function createTurn(state: State, daemon: Daemon): () => Promise<number> {
  const { base, clock, settings } = state;
  let notBeforeMs = 0;
  let otherSeen = 0;
  return async () => {
    if (!baseIsThere(state)) return settings.pollMs;
    await state.presence.ensure();
    const dueInMs = dueIn(state);
    if (dueInMs !== null && dueInMs <= 0 && clock.nowMs() >= notBeforeMs) {
      await check(state, daemon);
      // Delay the next check. One that changed nothing has logged the reason, and needs an operator.
      notBeforeMs = clock.nowMs() + 2 * settings.pollMs;
      return 0;
    }
    // Require two polls in a row, because a node command may be between its switch and its restart request.
    otherSeen = runsOther(base, daemon.release) ? otherSeen + 1 : 0;
    if (otherSeen >= 2) give(state, { kind: 'restart', why: 'dist no longer points to the running release' });
    rotateLog(nodePaths(base).daemonLog, settings.logMaxBytes);
    state.lookForSuccessor();
    return dueInMs === null || dueInMs <= 0 ? settings.pollMs : Math.min(settings.pollMs, dueInMs + 1);
  };
}

/**
 * Returns whether decisions can be based on the base directory. While it is missing, nothing is decided or created.
 * Once it counts as deleted, the daemon and the supervisor stop.
 */
export function baseIsThere(state: State): boolean {
  const seen = state.baseLook.look();
  const matter = 'the base directory is missing';
  if (seen === 'gone' && state.gone === '') {
    state.gone = state.baseLook.why();
    give(state, { kind: 'stop', why: `the base directory is gone: ${state.gone}` });
  }
  if (seen === 'missing') state.complaints.say(matter, state.baseLook.why());
  if (seen === 'there') state.complaints.over(matter);
  // An unreadable directory may hold an expired trial, so the guard decides from what it can read.
  return seen === 'there' || seen === 'unreadable';
}

/** Returns the ms until the next guard check. A read error makes it due now: the guard uses what it can read (P3). */
function dueIn(state: State): number | null {
  try {
    const dueInMs = checkDueInMs(state.base, state.clock, state.bootId);
    state.complaints.over(readMatter);
    return dueInMs;
  } catch (error) {
    state.complaints.say(readMatter, error);
    return 0;
  }
}

async function check(state: State, daemon: Daemon): Promise<void> {
  beat(state, guardTakesMs(state));
  const { result, restart, by } = await guardRun(state.base, 'check', state.settings.guardTimeoutMs, state.logger);
  state.lastGuard = [result.action, ...result.notes].join('; ');
  if (result.action !== 'nothing')
    state.logger.warn({ guard: by, action: result.action, notes: result.notes }, 'guard check');
  // On a read-only disk every check requests a restart, even if the wanted release is already running.
  if (!restart || result.run === daemon.run || result.run === null) return;
  give(state, { kind: 'rolled-back', why: result.notes.join('; ') });
}
