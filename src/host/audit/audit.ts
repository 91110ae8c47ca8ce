/**
 * A node's audit, for those who write to it: what an operator asks to change waits until it is written, and is refused where that
 * cannot be; orders of an update, ways back and refusals are noted, and nobody waits for them (ADR 32).
 */
import { writeFileSync } from 'node:fs';
import { createDisk, errno } from '../../base/files.ts';
import { tryLock } from '../../base/lock.ts';
import { warnSeldom } from '../../base/seldom.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { type Append, type AuditPlace, appendDurably, appendEvent, headOf } from './files.ts';
import { createRefusals } from './fold.ts';
import type { AuditEvent, AuditHead } from './line.ts';

export interface Audit {
  /** Resolves when the line is on disk. Throws ClusterError 'refused' if it cannot be written. */
  write(event: AuditEvent): Promise<void>;
  /** Like `write`, but the caller does not wait. A failed write is logged. */
  note(event: AuditEvent): void;
  /** Like `note`, but repeated refusals are only counted. */
  refusal(event: AuditEvent): void;
  /** Writes the refusal counts if their time window has ended. */
  settle(): void;
  /** Returns the last line, or null if there is none or it is unreadable. */
  head(): Promise<AuditHead | null>;
  /** Resolves when every queued write has succeeded or failed. */
  close(): Promise<void>;
}

export interface AuditDeps extends AuditPlace {
  /** The path of the lock that serialises writers. */
  lock: string;
  clock: Clock;
  logger: Pick<Logger, 'warn'>;
  append?: Append;
}

/** How long to wait for another process to write its line, in ms. */
const lockMs = 30_000;
const lockAgainMs = 10;

/** Skips fsync: the lock is taken often and need not survive a power failure. */
const quickDisk = {
  ...createDisk(),
  create: (path: string, text: string, mode: number) => writeFileSync(path, text, { flag: 'wx', mode }),
};

async function lockLines({ lock, clock }: AuditDeps): Promise<() => void> {
  const until = clock.nowMs() + lockMs;
  for (;;) {
    const attempt = tryLock(lock, 'audit', quickDisk);
    if (attempt.held) return attempt.release;
    if (clock.nowMs() >= until) throw new Error(`process ${attempt.by?.pid ?? '?'} holds ${lock}`);
    await clock.sleep(lockAgainMs);
  }
}

export function createAudit(deps: AuditDeps): Audit {
  const { dir, clock, append = appendDurably } = deps;
  const warn = warnSeldom(deps.logger);
  const refusals = createRefusals(clock);
  let queue: Promise<unknown> = Promise.resolve();

  const write = (event: AuditEvent): Promise<void> => {
    const at = clock.wallIso();
    const written = queue.then(async () => {
      const unlock = await lockLines(deps);
      try {
        await appendEvent(deps, event, at, append);
      } finally {
        unlock();
      }
    });
    queue = written.catch(() => undefined);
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
    settle: () => refusals.settle().forEach(note),
    // Always read from disk, because manually run node commands also write to the log.
    head: () => headOf(dir).catch(() => null),
    close: async () => {
      refusals.settle(true).forEach(note);
      await queue;
    },
  };
}
