/**
 * Upgrades the supervisor itself, which would otherwise be the oldest code on its node. When a release is committed,
 * past probation and healthy, its supervisor takes over the running daemon. The original supervisor stays as the
 * parent: it forwards a stop, and resumes control if the successor exits, hangs or returns control
 * (design/releases.md). A node therefore always has a supervisor (P3).
 */
import { existsSync, lstatSync } from 'node:fs';
import { join } from 'node:path';
import { asIdentity, identify, isSameProcess } from '../../base/boot.ts';
import { orElse, readLinkHash } from '../../base/files.ts';
import { lockHolder } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { readFields } from '../../base/strict-fields.ts';
import { completeReleases } from '../../guard/trial/release-integrity.ts';
import { readHealthyMarker } from '../../guard/trial/trial-view.ts';
import type { Clock } from '../../ports/clock.ts';
import { type Daemon, daemonFile, type Exit } from './daemon-process.ts';
import { type DaemonRecord, type Successor, startSuccessor } from './handover.ts';
import { daemonRecordOf, type SupervisorState, setOrder, stopping, wakeUp } from './state.ts';

export interface Succession {
  /** Called at every poll. Starts a successor when one is due, and orders the handover when it is ready. */
  poll(): void;
  /**
   * Hands over and waits until the successor ends. Returns 'stopped' if it stopped on request, or 'back' if this
   * process supervises the daemon again.
   */
  handOver(): Promise<'stopped' | 'back'>;
}

/** A successor must be due in this many consecutive polls, to rule out transient states. */
const minPolls = 2;

type Preparing =
  { at: 'none' } | { at: 'verifying'; release: string } | { at: 'starting'; successor: Successor; sinceMs: number };

export function createSuccession(state: SupervisorState): Succession {
  const { base, clock, logger, settings } = state;
  /** Releases whose supervisor failed here: this process does not try them again. */
  const refused = new Map<string, string>();
  let preparing: Preparing = { at: 'none' };
  let seen = { release: '', polls: 0 };

  const refuse = (release: string, why: string): void => {
    refused.set(release, why);
    logger.error(
      { release, seen: why },
      'the supervisor of this release cannot take over; keeping the previous supervisor',
    );
  };
  const prepare = async (release: string): Promise<void> => {
    preparing = { at: 'verifying', release };
    try {
      await state.verify?.(base, release);
      if (stopping(state)) return;
      const args = successorArgs(state, release);
      const start = { release, args, cwd: base, daemon: daemonRecordOf(state.daemon), starts: state.starts };
      const successor = startSuccessor({ ...start, onChange: () => wakeUp(state) });
      preparing = { at: 'starting', successor, sinceMs: clock.nowMs() };
      logger.info({ release, pid: successor.pid }, 'starting the supervisor of the installed release');
    } catch (thrown) {
      preparing = { at: 'none' };
      refuse(release, thrown instanceof Error ? thrown.message : String(thrown));
    }
  };
  const giveUp = (successor: Successor, why: string): void => {
    preparing = { at: 'none' };
    if (why !== '') refuse(successor.release, why);
    void successor.kill();
  };
  const checkSuccessor = (successor: Successor, sinceMs: number, due: string | null): void => {
    if (successor.ended() !== '') giveUp(successor, `it exited before it was ready: ${successor.ended()}`);
    else if (due !== successor.release) giveUp(successor, '');
    else if (successor.ready())
      setOrder(state, { kind: 'hand-over', why: `the supervisor of releases/${successor.release} is ready` });
    else if (clock.nowMs() - sinceMs > settings.readyMs) giveUp(successor, `not ready within ${settings.readyMs} ms`);
  };

  return {
    poll() {
      const due = successorDue(base, state.ownRelease, state.daemon?.release ?? null, state.bootId);
      if (preparing.at === 'starting') return checkSuccessor(preparing.successor, preparing.sinceMs, due);
      if (preparing.at === 'verifying') return;
      seen = { release: due ?? '', polls: seen.release === due ? seen.polls + 1 : 1 };
      if (due === null || seen.polls < minPolls) return;
      // Only the original supervisor starts successors. A successor returns control to it instead.
      if (state.predecessor?.connected()) setOrder(state, { kind: 'hand-over', why: `releases/${due} is installed` });
      else if (!refused.has(due)) void prepare(due);
    },
    async handOver() {
      if (!stopping(state)) state.order = null;
      if (preparing.at !== 'starting') return 'back';
      const { successor } = preparing;
      preparing = { at: 'none' };
      seen = { release: '', polls: 0 };
      const failed = await transfer(state, successor);
      if (failed !== '') refuse(successor.release, failed);
      else {
        const end = await monitorSuccessor(state, successor);
        if (end === 'stopped') return 'stopped';
        if (end !== '') refuse(successor.release, end);
      }
      await resumeControl(state, successor);
      return 'back';
    },
  };
}

function successorArgs(state: SupervisorState, release: string): string[] {
  const dir = join(nodePaths(state.base).releases, release);
  const args = state.successorArgs?.(dir);
  return args ?? [join(dir, 'index.js'), 'supervise', '--config', state.configFile, '--take-over'];
}

/** Returns '' if the successor took over. Otherwise kills it and returns the reason. Requests wait for the outcome. */
async function transfer(state: SupervisorState, successor: Successor): Promise<string> {
  const { clock, settings, logger } = state;
  let announceOutcome: (over: boolean) => void = () => {};
  state.handing = new Promise((done) => {
    announceOutcome = done;
  });
  successor.send({ t: 'go', daemon: daemonRecordOf(state.daemon), starts: state.starts });
  const until = clock.nowMs() + settings.takeOverMs;
  while (successor.beats() === 0 && successor.ended() === '' && clock.nowMs() < until) {
    await clock.sleep(Math.max(1, until - clock.nowMs()), state.wake.signal);
  }
  const failed =
    successor.beats() > 0 ? '' : successor.ended() || `it did not take over within ${settings.takeOverMs} ms`;
  if (failed !== '') await successor.kill();
  else {
    logger.info(
      { release: successor.release, pid: successor.pid, daemon: state.daemon?.pid },
      'handed over; this process stands by',
    );
    const { child } = state;
    void child?.exited.then((exit) => successor.send({ t: 'exit', pid: child.pid, ...exit }));
    state.daemon?.detach();
  }
  announceOutcome(failed === '');
  state.handing = null;
  // Pending requests finish in the background.
  if (failed === '') void state.ownership.leave();
  return failed;
}

/**
 * Monitors the successor. Returns 'stopped' if it stopped on request, '' if it returns control, or else why it failed.
 * Missed heartbeats are counted in polls, so that a paused host is not mistaken for a hung successor.
 */
async function monitorSuccessor(state: SupervisorState, successor: Successor): Promise<string> {
  const { clock, settings, logger } = state;
  let silentMs = 0;
  let beats = successor.beats();
  let stopSent = false;
  while (successor.ended() === '' && !successor.wantsBack()) {
    if (stopping(state) && !stopSent) {
      stopSent = true;
      successor.stop();
    }
    await clock.sleep(settings.pollMs, state.wake.signal);
    // Keep polling, so that a deleted base directory is already known if the successor exits because of it.
    state.baseMonitor.check();
    silentMs = successor.beats() === beats ? silentMs + settings.pollMs : 0;
    beats = successor.beats();
    if (silentMs > successor.withinMs()) {
      logger.error({ pid: successor.pid, silentMs }, 'the new supervisor is not responding; killing it');
      await successor.kill();
      return `it hung: no heartbeat for ${silentMs} ms`;
    }
  }
  if (successor.wantsBack()) return '';
  if (successor.stopped()) return 'stopped';
  return `it exited: ${successor.ended()}`;
}

/** Reclaims the lock, the socket and the daemon, in whatever state the successor left them. */
async function resumeControl(state: SupervisorState, successor: Successor): Promise<void> {
  const { base, clock, logger } = state;
  const daemonRecord = daemonLeftBy(base, successor.daemon(), clock);
  const child = state.child;
  const isChild =
    child !== null && daemonRecord?.pid === child.pid && daemonRecord.startTime === child.identity.startTime;
  state.daemon = isChild ? child : daemonRecord === null ? null : adoptDaemon(daemonRecord, clock, null);
  state.starts = Math.max(state.starts, successor.starts());
  if (!stopping(state)) state.order = null;
  // Taking the lock must not recreate a deleted base directory.
  if (existsSync(base)) await state.ownership.inherit(successor.identity ?? { pid: 0, startTime: '', bootId: '' });
  successor.send({ t: 'have' });
  logger.warn({ daemon: state.daemon?.pid ?? null, own: identify(process.pid)?.pid }, 'resumed supervision');
}

/**
 * Returns the installed release if its supervisor should replace the one from release `own`, or else null. The release
 * must be past any automatic rollback, and its daemon must be running and have reported healthy.
 */
export function successorDue(base: string, own: string | null, running: string | null, bootId: string): string | null {
  const paths = nodePaths(base);
  const installed = readLinkHash(paths.dist);
  if (own === null || installed === null || installed === own || installed !== running) return null;
  const signsOfUpdate = [paths.trial, paths.trialEnding, paths.distBak, paths.probation, paths.probationEnding];
  if (signsOfUpdate.some(mayExist) || lockHolder(paths.commandLock) !== null) return null;
  if (!completeReleases(base).includes(installed)) return null;
  const marker = orElse(() => readHealthyMarker(base), null);
  return marker?.release === installed && marker.bootId === bootId ? installed : null;
}

/** An unreadable path counts as present, so that no handover happens on a failing disk. */
function mayExist(path: string): boolean {
  try {
    return lstatSync(path, { throwIfNoEntry: false }) !== undefined;
  } catch {
    return true;
  }
}

/** The poll interval for an adopted daemon, in ms. A restart waits at least 100 ms anyway. */
const adoptedPollMs = 200;
/** How long to wait for the daemon's parent to report its exit status, and the poll interval for that, in ms. */
const exitReportWaitMs = 1000;
const exitReportPollMs = 20;

/**
 * Adopts a daemon that another process started. Only the parent receives the exit status, so this polls the process
 * identity. If `reportedExit` does not provide the status within a second of the exit, exitCode and signal are null.
 */
export function adoptDaemon(
  daemonRecord: DaemonRecord,
  clock: Clock,
  reportedExit: ((pid: number) => Exit | null) | null,
): Daemon {
  const { pid, startTime, bootId, release, run, startedAtMs } = daemonRecord;
  const identity = { pid, startTime, bootId };
  const detached = new AbortController();
  const exited = untilGone();
  async function untilGone(): Promise<Exit> {
    while (isSameProcess(identity)) {
      if (detached.signal.aborted) return new Promise(() => {});
      await clock.sleep(adoptedPollMs, detached.signal);
    }
    const until = clock.nowMs() + exitReportWaitMs;
    while (reportedExit !== null && reportedExit(pid) === null && clock.nowMs() < until)
      await clock.sleep(exitReportPollMs);
    return reportedExit?.(pid) ?? { exitCode: null, signal: null };
  }
  return { pid, identity, run, release, startedAtMs, exited, adopted: true, detach: () => detached.abort() };
}

/** Reads the record that the supervisor wrote when it started the daemon. Returns null if there is none. */
function readDaemonRecord(base: string, clock: Clock): DaemonRecord | null {
  const fields = readFields(daemonFile(base));
  const identity = asIdentity(fields);
  if (identity === null) return null;
  const { release, run, startedAtMs } = fields;
  return {
    ...identity,
    release: typeof release === 'string' ? release : null,
    run: typeof run === 'string' ? run : '',
    startedAtMs: typeof startedAtMs === 'number' ? startedAtMs : clock.nowMs(),
  };
}

/**
 * Returns the daemon to adopt from a supervisor that exited or hangs. A live daemon recorded on disk comes first,
 * because it may have started after the last message. Otherwise it is the daemon from that message, dead or alive.
 */
export function daemonLeftBy(base: string, reported: DaemonRecord | null, clock: Clock): DaemonRecord | null {
  const onDisk = readDaemonRecord(base, clock);
  return onDisk !== null && isSameProcess(onDisk) ? onDisk : reported;
}
