/**
 * The service manager for hosts without systemd (`claudecluster supervise`). It runs the guard and the daemon in a
 * loop. The known-good release's guard makes all decisions about a trial, at every start and deadline (P3).
 * - run.ts: one run of the daemon, under the deadline watcher (guard/trial/watch.ts)
 * - daemon-process.ts: the daemon's process
 * - guard-runner.ts: selects and runs the guard
 * - ownership.ts, control-socket.ts: the lock and the control socket
 * - succession.ts, handover.ts: the switch to a newer supervisor
 * - state.ts: options and state
 */
import { realpathSync } from 'node:fs';
import { relative, resolve } from 'node:path';
import { createBaseCheck } from '../../base/base-check.ts';
import { readBootId } from '../../base/boot.ts';
import { hashOfTarget, quietly, readLinkHash } from '../../base/files.ts';
import { lockHolder } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import { readTrial } from '../../guard/trial/trial-view.ts';
import {
  askSupervisor,
  type SupervisorReply,
  type SupervisorRequest,
  type SupervisorStatus,
} from './control-socket.ts';
import { stopLeftovers } from './daemon-process.ts';
import type { Predecessor } from './handover.ts';
import { createOwnership, createProblemLog, supervisorLock } from './ownership.ts';
import { handleInternalError, runDaemonOnce, stopRun } from './run.ts';
import {
  daemonRecordOf,
  defaultOptions,
  type SupervisorDeps,
  type SupervisorState,
  setOrder,
  stopping,
  wakeUp,
} from './state.ts';
import { adoptDaemon, createSuccession, type Succession } from './succession.ts';

export type { SupervisorDeps, SupervisorOptions } from './state.ts';

/**
 * Supervises the daemon of one base directory until `signal` aborts or a stop is requested, and leaves no process
 * behind. Disk errors do not stop it. `onReady` is called when supervision begins.
 * Throws ClusterError 'refused' if another supervisor holds the directory (the error names it), and 'operator-needed'
 * if the directory is gone.
 */
export async function runSupervisor(deps: SupervisorDeps, onReady: () => void = () => {}): Promise<void> {
  const state = createState(deps);
  const succession = createSuccession(state);
  state.pollSuccessor = succession.poll;
  const stop = (): void => setOrder(state, { kind: 'stop', why: 'signal' });
  deps.signal.addEventListener('abort', stop, { once: true });
  try {
    if (deps.predecessor === undefined) await begin(state);
    else await takeOver(state, deps.predecessor);
    if (deps.signal.aborted) stop();
    onReady();
    const left = await supervise(state, succession);
    if (left) return await state.ownership.leave();
    await state.ownership.end();
    if (state.gone === '') await deps.predecessor?.send({ t: 'stopped' });
    else throw baseGone(state);
  } finally {
    deps.signal.removeEventListener('abort', stop);
    deps.predecessor?.close();
  }
}

function createState(deps: SupervisorDeps): SupervisorState {
  const base = resolve(deps.base);
  const { clock, logger } = deps;
  const settings = { ...defaultOptions, ...deps.options };
  const problems = createProblemLog(logger);
  const holdsLock = (): boolean => lockHolder(supervisorLock(base))?.pid === process.pid;
  const state: SupervisorState = {
    ...deps,
    base,
    settings,
    problems,
    bootId: readBootId(),
    order: null,
    wake: new AbortController(),
    daemon: null,
    child: null,
    phase: 'starting',
    starts: 0,
    backoffMs: settings.backoffMinMs,
    lastGuard: '',
    ownRelease: null,
    baseMonitor: createBaseCheck({ base, nowMs: clock.nowMs, goneAfterMs: settings.goneAfterMs, isOurs: holdsLock }),
    gone: '',
    ownership: createOwnership({ base, problems, handle: (request) => handleRequest(state, request) }),
    handing: null,
    pollSuccessor: () => {},
  };
  return state;
}

/** Starts without a predecessor. Stops any processes that an earlier supervisor left behind. */
async function begin(state: SupervisorState): Promise<void> {
  const { base, settings, clock, logger } = state;
  if (state.baseMonitor.check() === 'missing') throw baseGone(state);
  await state.ownership.claim();
  const left = await stopLeftovers(base, settings.stopTimeoutMs, clock);
  if (left > 0) logger.warn({ processes: left }, 'stopped processes left behind by a previous supervisor');
  try {
    await state.convert?.(base);
  } catch (error) {
    logger.warn({ seen: (error as Error).message }, 'dist/ stays a plain directory: this node cannot be updated');
  }
  state.ownRelease = releaseOf(state);
}

/** Starts as a successor. Takes over the lock, the socket and the daemon at `go`, and stops nothing. */
async function takeOver(state: SupervisorState, predecessor: Predecessor): Promise<void> {
  state.ownRelease = releaseOf(state);
  await predecessor.send({ t: 'ready' });
  const { daemon, starts } = await predecessor.go();
  await state.ownership.inherit(predecessor.identity);
  state.starts = starts;
  if (daemon !== null) state.daemon = adoptDaemon(daemon, state.clock, predecessor.exitOf);
  state.logger.info(
    { release: state.ownRelease, daemon: daemon?.pid ?? null },
    'took over from the previous supervisor',
  );
}

/** Returns the release of this supervisor's code, which is in releases/ or in a dist/ that was just converted. */
function releaseOf({ base, codeDir }: SupervisorState): string | null {
  if (codeDir === undefined) return null;
  let real = base;
  quietly(() => {
    real = realpathSync(base);
  });
  const { dist } = nodePaths(real);
  return codeDir === dist ? readLinkHash(dist) : hashOfTarget(relative(real, codeDir));
}

/** The main loop. Returns false when supervision has ended, and true when another process has taken over. */
async function supervise(state: SupervisorState, succession: Succession): Promise<boolean> {
  while (!stopping(state)) {
    try {
      await runDaemonOnce(state);
      if (state.order?.kind !== 'hand-over') continue;
      if (state.predecessor?.connected()) {
        if (await returnControl(state, state.predecessor)) return true;
      } else if ((await succession.handOver()) === 'stopped') return false;
    } catch (thrown) {
      await handleInternalError(state, thrown);
    }
  }
  await stopRun(state, 'stopping');
  return false;
}

/** Returns control to the predecessor. Resolves to true if it confirms. */
async function returnControl(state: SupervisorState, predecessor: Predecessor): Promise<boolean> {
  const timeout = new AbortController();
  const answered = new AbortController();
  void state.clock.sleep(state.settings.takeOverMs, answered.signal).then(() => timeout.abort());
  const answer = predecessor.have(timeout.signal);
  state.handing = answer;
  await predecessor.send({ t: 'back', daemon: daemonRecordOf(state.daemon), starts: state.starts });
  const back = await answer;
  answered.abort();
  if (back) state.daemon?.detach();
  state.handing = null;
  if (!back && !stopping(state)) state.order = null;
  return back;
}

function baseGone(state: SupervisorState): ClusterError {
  return new ClusterError('operator-needed', 'the base directory of this node is gone', {
    seen: state.gone || state.baseMonitor.why(),
    wanted: `${state.base}, as it was when this supervisor started`,
    next: 'the node has stopped; if the directory was moved, start a supervisor at its new location',
  });
}

/** Handles a request from the control socket. */
export async function handleRequest(state: SupervisorState, request: SupervisorRequest): Promise<SupervisorReply> {
  // During a handover, a request waits for the outcome and goes to the supervisor that is then in charge.
  if (state.handing !== null && (await state.handing)) return askSupervisor(state.base, request, 4000);
  switch (request.cmd) {
    case 'status':
      return { ok: true, status: statusOf(state) };
    case 'stop':
      setOrder(state, { kind: 'stop', why: 'requested' });
      return { ok: true };
    case 'restart':
      if (stopping(state)) return refuse('the supervisor is stopping');
      // It would use up one of the trial's starts. If the guard is starting another release, `watch` notices that.
      if (request.unlessRuns && (state.phase === 'starting' || state.daemon?.release === request.unlessRuns))
        return { ok: true };
      setOrder(state, { kind: 'restart', why: request.why });
      return { ok: true };
    case 'arm':
      // Success promises that the trial's deadlines are now watched, so the trial must exist.
      if (readTrial(state.base) === null) return refuse('there is no trial on this disk to watch');
      wakeUp(state);
      return { ok: true };
    case 'disarm':
      wakeUp(state);
      return { ok: true };
  }
}

function refuse(message: string): SupervisorReply {
  return { ok: false, error: { code: 'service-manager', message } };
}

function statusOf(state: SupervisorState): SupervisorStatus {
  const { base, phase, daemon, starts, lastGuard } = state;
  return {
    pid: process.pid,
    base,
    state: phase,
    daemonPid: daemon?.pid ?? null,
    release: daemon?.release ?? null,
    starts,
    lastGuard,
    code: state.ownRelease,
  };
}
