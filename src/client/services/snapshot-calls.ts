/** Requests to the leader about the snapshots or the move of one service, and waiting for their work. */
import { shellWord } from '../../base/shell.ts';
import type { SnapshotAction, SnapshotCalls, SnapshotRequest } from '../../deploy/snapshots/api.ts';
import { asClusterError, ClusterError, isTransient } from '../../errors.ts';
import type { TaskProgress } from '../../ports/snapshots.ts';
import type { Context, GlobalOptions } from '../context.ts';
import { createMeter, displayOnStderr, type Meter } from '../meter.ts';
import type { Session } from '../session.ts';

export interface SnapshotOptions extends GlobalOptions {
  yes?: boolean;
  host?: string;
  /** A restore file. */
  from?: string;
}

/** One command about one service. */
export interface Scope {
  ctx: Context;
  session: Session;
  service: string;
  options: SnapshotOptions;
  /** Shows the work that `follow` waits for. Default: standard error. */
  meter?: Meter;
}

const pollMs = 250;
/** A change of the leader, or the reboot of a small server, takes less. */
const outageMs = 120_000;

/** A command line to suggest. It reaches the same cluster: after a lost server, another one is usually selected. */
export function commandOf({ options: { cluster, config } }: Pick<Scope, 'options'>, words: string): string {
  const flag = config ? ` --config ${shellWord(config)}` : cluster ? ` --cluster ${cluster}` : '';
  // The words after -- belong to the command that `run` starts.
  return `claudecluster ${words.replace(/ -- |$/, (rest) => flag + rest)}`;
}

export function call<Action extends SnapshotAction>(
  { ctx, session, service }: Scope,
  action: Action,
  request: SnapshotCalls[Action]['request'],
): Promise<SnapshotCalls[Action]['result']> {
  return session.services.snapshots<Action>({ ...request, action, service, by: ctx.user } as SnapshotRequest<Action> & {
    action: Action;
  });
}

/**
 * Sends a request again whose answer was lost. Its id keeps the leader from starting twice.
 * @param check the command that shows whether it has started
 */
export async function start<T>(
  scope: Scope,
  send: () => Promise<T>,
  check = `snapshots status ${scope.service}`,
): Promise<T> {
  const { clock } = scope.ctx;
  for (const untilMs = clock.nowMs() + outageMs; ; await clock.sleep(4 * pollMs)) {
    try {
      return await send();
    } catch (thrown) {
      const { code, message, detail } = asClusterError(thrown);
      if (!isTransient(code)) throw thrown;
      const next = `it may have started; check with: ${commandOf(scope, check)}`;
      if (clock.nowMs() >= untilMs) throw new ClusterError(code, message, { ...detail, next }, thrown);
    }
  }
}

interface Work<T> {
  verb: string;
  first: T;
  read(): Promise<T>;
  /** Returns null once the work has ended. */
  progressOf(state: T): TaskProgress | null;
  signal: AbortSignal;
}

/** Shows the work until it ends. After an interrupt or a long outage, it returns the state that it saw last. */
export function follow<T>({ ctx, meter }: Scope, { verb, first, read, progressOf, signal }: Work<T>): Promise<T> {
  const { clock } = ctx;
  let [state, seenMs, isLost] = [first, clock.nowMs(), false];
  const poll = async () => {
    const { step = '', bytes = 0, totalBytes: bytesTotal = 0 } = progressOf(state) ?? {};
    const subject = isLost ? '(reconnecting)' : step && `(${step})`;
    return { subject, progress: { files: 0, filesTotal: 0, bytes, bytesTotal } };
  };
  return (meter ?? createMeter(clock, displayOnStderr(ctx))).during({ verb, poll }, async () => {
    while (progressOf(state) !== null && !signal.aborted) {
      await clock.sleep(pollMs, signal);
      try {
        [state, seenMs, isLost] = [await read(), clock.nowMs(), false];
      } catch (thrown) {
        if (!isTransient(asClusterError(thrown).code)) throw thrown;
        if (clock.nowMs() - seenMs >= outageMs) break;
        isLost = true;
      }
    }
    return state;
  });
}
