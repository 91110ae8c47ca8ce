/**
 * Writes a node's audit log (design/access.md). An operator's change waits for its line, and is refused if the write
 * fails. Update commands, rollbacks and refusals are written in the background. Each kind of refusal is written once in
 * four hours and then counted, so a flood of them neither fills the disk nor displaces other lines.
 */
import { type Disk, errno, isDiskFull, unsyncedDisk } from '../../base/files.ts';
import { tryLock } from '../../base/lock.ts';
import { createQueue } from '../../base/queue.ts';
import { rateLimitedWarn } from '../../base/rate-limited-warn.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { isFullAt, type SpareSpace } from '../disks/spare.ts';
import { type Append, type AuditStorage, appendDurably, appendEvent, headOf } from './files.ts';
import type { AuditEvent, AuditHead } from './line.ts';

export interface Audit {
  /** Resolves when the line is on disk. Throws ClusterError 'refused' if it cannot be written. */
  write(event: AuditEvent): Promise<void>;
  /** Like `write`, but the caller does not wait. A failed write is logged. */
  note(event: AuditEvent): void;
  /** Like `note`, but repeated refusals are only counted. */
  refusal(event: AuditEvent): void;
  /** Writes the refusal counts if their time window has ended. */
  flushRefusals(): void;
  /** Returns the last line, or null if there is none or it is unreadable. */
  head(): Promise<AuditHead | null>;
  /** Resolves when every queued write has succeeded or failed. */
  close(): Promise<void>;
}

export interface AuditDeps extends AuditStorage {
  /** The path of the lock that serialises writers. */
  lock: string;
  clock: Clock;
  logger: Pick<Logger, 'warn'>;
  append?: Append;
  /** Default: nothing is written on a full disk. */
  spare?: Pick<SpareSpace, 'lockDisk' | 'makeRoom'>;
}

/** How long to wait for another process to write its line, in ms. */
const lockMs = 30_000;
const lockRetryMs = 10;

async function lockAuditLog({ lock, clock }: AuditDeps, disk: Disk): Promise<Disposable> {
  const until = clock.nowMs() + lockMs;
  for (;;) {
    const attempt = tryLock(lock, 'audit', disk);
    if (attempt.held) return { [Symbol.dispose]: attempt.release };
    if (clock.nowMs() >= until) throw new Error(`process ${attempt.by?.pid ?? '?'} holds ${lock}`);
    await clock.sleep(lockRetryMs);
  }
}

export function createAudit(deps: AuditDeps): Audit {
  const { dir, clock, append = appendDurably } = deps;
  const warn = rateLimitedWarn(deps.logger);
  const refusals = createRefusalCounter(clock);
  const queue = createQueue();

  const write = (event: AuditEvent): Promise<void> => {
    const at = clock.wallIso();
    // The leader's commands go on all night, and would use up the space that an operator needs in the morning.
    const spare = event.who.startsWith('node/') ? undefined : deps.spare;
    const written = queue.run(async () => {
      using _lock = await lockAuditLog(deps, spare?.lockDisk ?? unsyncedDisk);
      // Only the present file has blocks ahead, so a full disk postpones the rotation.
      const storage = isFullAt(dir) ? { ...deps, fileBytes: Number.POSITIVE_INFINITY } : deps;
      await appendEvent(storage, event, at, append).catch((thrown: unknown) => {
        if (spare === undefined || !isDiskFull(thrown)) throw thrown;
        spare.makeRoom();
        return appendEvent(storage, event, at, append);
      });
    });
    return written.catch((cause: unknown) => {
      throw new ClusterError(
        'refused',
        'this node cannot write its audit log and refuses changes that it cannot record',
        {
          seen: `${dir}: ${errno(cause) || asClusterError(cause).message}`,
          wanted: 'an audit line on disk before the change',
          next: 'free up disk space or make the disk writable; abort and rollback work without the audit log',
        },
        cause,
      );
    });
  };
  const note = (event: AuditEvent): void => {
    write(event).catch((thrown: unknown) => {
      const { detail } = asClusterError(thrown);
      const { who, method, what, outcome } = event;
      warn({ seen: detail.seen, who, method, what, outcome }, 'failed to write to the audit log');
    });
  };
  return {
    write,
    note,
    refusal: (event) => refusals.add(event).forEach(note),
    flushRefusals: () => refusals.flush().forEach(note),
    // Always read from disk, because manually run node commands also write to the log.
    head: () => headOf(dir).catch(() => null),
    close: async () => {
      refusals.flush(true).forEach(note);
      await queue.drained();
    },
  };
}

export interface RefusalCounter {
  /** Returns the events to write now. A repeated refusal is not among them. */
  add(event: AuditEvent): AuditEvent[];
  /** Returns the repeat count of each refusal when the window has ended, or immediately with `all`. */
  flush(all?: boolean): AuditEvent[];
}

export interface RefusalCounterDeps {
  nowMs(): number;
  wallIso(): string;
}

const refusalWindowMs = 4 * 3_600_000;
/** How many kinds of refusal are written per window. Further kinds share one count. */
export const maxRefusalKinds = 20;

const kindOf = ({ who, peer, method, outcome }: AuditEvent): string =>
  [who || peer.replace(/:\d+$/, ''), method, outcome].join(' ');

export function createRefusalCounter({ nowMs, wallIso }: RefusalCounterDeps): RefusalCounter {
  let sinceMs = nowMs();
  let since = wallIso();
  const kinds = new Map<string, { event: AuditEvent; more: number }>();
  let others = 0;
  const flush = (all = false): AuditEvent[] => {
    if (!all && nowMs() - sinceMs < refusalWindowMs) return [];
    const repeated = [...kinds.values()].filter(({ more }) => more > 0);
    const left = {
      who: '',
      fingerprint: '',
      peer: '',
      method: '',
      what: 'refusals of other kinds',
      outcome: 'refused',
    };
    const summaries = [
      ...repeated.map(({ event, more }) => ({ ...event, times: more, since })),
      ...(others === 0 ? [] : [{ ...left, times: others, since }]),
    ];
    kinds.clear();
    others = 0;
    sinceMs = nowMs();
    since = wallIso();
    return summaries;
  };
  return {
    flush,
    add(event) {
      const before = flush();
      const kind = kindOf(event);
      const known = kinds.get(kind);
      if (known !== undefined) known.more += 1;
      else if (kinds.size >= maxRefusalKinds) others += 1;
      else {
        kinds.set(kind, { event, more: 0 });
        return [...before, event];
      }
      return before;
    },
  };
}
