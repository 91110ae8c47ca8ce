/** The supervisor's options and state, and the orders that interrupt its waits. */
import type { BaseCheck } from '../../base/base-check.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { SupervisorStatus } from './control-socket.ts';
import type { Daemon } from './daemon-process.ts';
import type { Predecessor } from './handover.ts';
import type { Ownership, ProblemLog } from './ownership.ts';

/** Times in ms. */
export interface SupervisorOptions {
  /** The delay after an unexpected exit doubles from the minimum to the maximum. Defaults 100 and 5,000. */
  backoffMinMs: number;
  backoffMaxMs: number;
  /** The backoff resets after the daemon has run this long. Default 10,000. */
  backoffResetMs: number;
  /** The delay between SIGTERM and SIGKILL. It exceeds the daemon's own 10 s shutdown limit. Default 12,000. */
  stopTimeoutMs: number;
  /** The same for a build that was rolled back. Default 2,000. */
  rollbackGraceMs: number;
  /** How often the disk is polled. Default 1,000. */
  pollMs: number;
  /** How long a guard may take. Default 5,000. */
  guardTimeoutMs: number;
  /** The size at which daemon.log is rotated. Default 10 MiB. */
  logMaxBytes: number;
  /** A base directory that is missing for this long counts as deleted. Default 10,000. */
  goneAfterMs: number;
  /** The time limits for a successor to become ready and to take over. Defaults 30,000 and 10,000. */
  readyMs: number;
  takeOverMs: number;
}

export const defaultOptions: SupervisorOptions = {
  backoffMinMs: 100,
  backoffMaxMs: 5000,
  backoffResetMs: 10_000,
  stopTimeoutMs: 12_000,
  rollbackGraceMs: 2000,
  pollMs: 1000,
  guardTimeoutMs: 5000,
  logMaxBytes: 10 * 1024 * 1024,
  goneAfterMs: 10_000,
  readyMs: 30_000,
  takeOverMs: 10_000,
};

export interface SupervisorDeps {
  /** Passed to the daemon as --config. */
  configFile: string;
  base: string;
  clock: Clock;
  logger: Logger;
  /** Aborted by SIGTERM or SIGINT: stop the daemon and return. */
  signal: AbortSignal;
  options?: Partial<SupervisorOptions>;
  /** Turns a plain dist/ into a release, before the first start. A failure is logged, and the node runs as it is. */
  convert?: (base: string) => Promise<unknown>;
  /** The real path of this supervisor's code. Only a supervisor in releases/ hands over to the installed release. */
  codeDir?: string;
  /** Verifies a release before its supervisor is started (P7). */
  verify?: (base: string, hash: string) => Promise<unknown>;
  /** Returns the Node.js arguments that start the supervisor of a release. */
  successorArgs?: (releaseDir: string) => string[];
  /** Set if another supervisor started this one as its successor. */
  predecessor?: Predecessor;
}

export interface Order {
  /** With 'hand-over', the daemon keeps running under another supervisor. */
  kind: 'restart' | 'stop' | 'rolled-back' | 'hand-over';
  why: string;
}

/** The mutable state of one supervisor. */
export interface SupervisorState extends SupervisorDeps {
  settings: SupervisorOptions;
  bootId: string;
  order: Order | null;
  /** Aborted and replaced to wake the supervisor for an order or a check. */
  wake: AbortController;
  daemon: Daemon | null;
  /** The last daemon that this process started itself. It receives the exit status only of this one. */
  child: Daemon | null;
  phase: SupervisorStatus['state'];
  starts: number;
  backoffMs: number;
  lastGuard: string;
  /** The buildHash of this supervisor's own code; null if it is not from a release. */
  ownRelease: string | null;
  baseMonitor: BaseCheck;
  /** Why the base directory counts as deleted; '' while it exists. */
  gone: string;
  problems: ProblemLog;
  ownership: Ownership;
  /** Set during a handover. Resolves to true if another supervisor is then in charge. */
  handing: Promise<boolean> | null;
  /** Starts a successor or orders the handover when due. Called at every poll while a daemon runs. */
  pollSuccessor(): void;
}

/** Sends a heartbeat to the predecessor, and promises the next one within `withinMs`. */
export function sendHeartbeat(state: SupervisorState, withinMs: number): void {
  state.predecessor?.send({
    t: 'beat',
    withinMs: withinMs + 10_000,
    daemon: daemonRecordOf(state.daemon),
    starts: state.starts,
  });
}

export function daemonRecordOf(daemon: Daemon | null) {
  if (daemon === null) return null;
  const { identity, release, run, startedAtMs } = daemon;
  return { ...identity, release, run, startedAtMs };
}

/** Defeats TypeScript's narrowing, because `order` can change during an await. */
export function orderOf(state: SupervisorState): Order | null {
  return state.order;
}

export function stopping(state: SupervisorState): boolean {
  return state.order?.kind === 'stop';
}

/** The newest order wins, except that nothing overrides a stop. */
export function setOrder(state: SupervisorState, order: Order): void {
  if (!stopping(state)) state.order = order;
  wakeUp(state);
}

export function wakeUp(state: SupervisorState): void {
  const { wake } = state;
  state.wake = new AbortController();
  wake.abort();
}
