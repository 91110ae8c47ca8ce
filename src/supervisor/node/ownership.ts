/**
 * Holds the lock and the socket that make a process the supervisor of a base directory. If the disk prevents either,
 * supervision continues (P3): the problem is logged once, and both are retried at every poll.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ProcessIdentity } from '../../base/boot.ts';
import { errno } from '../../base/files.ts';
import type { LineServer } from '../../base/line-socket.ts';
import { inheritLock, type LockAttempt, lockHolder, tryLock } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import { askSupervisor, type SupervisorReply, type SupervisorRequest, serveSupervisor } from './control-socket.ts';

export interface Ownership {
  /**
   * Takes ownership at startup. Throws ClusterError 'refused' if another supervisor is running: it holds the lock or,
   * if no lock can be written, responds on the socket.
   */
  claim(): Promise<void>;
  /** Retries the lock and the socket if either is missing. */
  ensure(): Promise<void>;
  /** Takes ownership from a supervisor that is handing over or has died. */
  inherit(from: ProcessIdentity): Promise<void>;
  /** Releases the lock and the socket when supervision ends. */
  end(): Promise<void>;
  /** Gives up ownership after a handover. The lock and the socket path now belong to the other process. */
  leave(): Promise<void>;
}

export interface OwnershipDeps {
  base: string;
  problems: ProblemLog;
  handle(request: SupervisorRequest): SupervisorReply | Promise<SupervisorReply>;
}

const lockProblem = 'cannot lock the base directory';
const socketProblem =
  'cannot create the control socket, so restarts cannot be requested and this node cannot be updated';

export const supervisorLock = (base: string): string => join(nodePaths(base).run, 'supervisor.lock');

export function createOwnership({ base, problems, handle }: OwnershipDeps): Ownership {
  const path = supervisorLock(base);
  let unlock: (() => void) | null = null;
  let server: LineServer | null = null;

  const lock = (take: () => LockAttempt): LockAttempt | null => {
    try {
      const attempt = take();
      if (attempt.held) {
        unlock = attempt.release;
        problems.resolved(lockProblem);
      } else {
        problems.report(lockProblem, `process ${attempt.by?.pid ?? '?'} holds it`);
      }
      return attempt;
    } catch (error) {
      problems.report(lockProblem, error);
      return null;
    }
  };
  const serve = async (): Promise<void> => {
    try {
      const former = server;
      server = await serveSupervisor(base, handle);
      // Our previous socket is unreachable, because a successor replaced its path.
      void former?.close();
      problems.resolved(socketProblem);
    } catch (error) {
      problems.report(socketProblem, error instanceof ClusterError ? (error.cause ?? error) : error);
    }
  };

  return {
    async claim() {
      const attempt = lock(() => tryLock(path, 'supervise'));
      if (attempt?.held === false) throw alreadySupervised(base, attempt.by?.pid);
      if (attempt === null) await refuseOther(base, path);
      await serve();
    },
    async ensure() {
      // A deleted lock file no longer excludes other supervisors.
      if (unlock === null || !existsSync(path)) lock(() => tryLock(path, 'supervise'));
      if (server === null) await serve();
    },
    async inherit(from) {
      lock(() => inheritLock(path, from, 'supervise'));
      await serve();
    },
    async end() {
      await server?.close();
      server = null;
      unlock?.();
      unlock = null;
    },
    async leave() {
      const former = server;
      server = null;
      unlock = null;
      await former?.close();
    },
  };
}

/** If no lock can be written, checks the existing lock file and the socket for a running supervisor. */
async function refuseOther(base: string, path: string): Promise<void> {
  const holder = lockHolder(path);
  if (holder !== null && holder.pid !== process.pid) throw alreadySupervised(base, holder.pid);
  const answer = await askSupervisor(base, { cmd: 'status' }, 2000).catch(() => null);
  if (answer !== null) throw alreadySupervised(base, answer.status?.pid);
}

function alreadySupervised(base: string, pid: number | undefined): ClusterError {
  return new ClusterError('refused', 'this base directory already has a supervisor', {
    seen: `process ${pid ?? '?'} supervises ${base}`,
    wanted: 'one supervisor per base directory',
    next: `stop it first: kill ${pid ?? 'PID'}`,
  });
}

/** Logs a problem once, and once more when it is resolved, so that a persistent error does not fill the disk. */
export interface ProblemLog {
  /** Logs a problem, unless it is unchanged since the last report. */
  report(problem: string, thrown: unknown): void;
  /** Logs that a reported problem is resolved. */
  resolved(problem: string): void;
}

export function createProblemLog(logger: Logger): ProblemLog {
  const reported = new Map<string, string>();
  return {
    report(problem, thrown) {
      const seen = errno(thrown) || (thrown instanceof Error ? thrown.message : String(thrown));
      if (reported.get(problem) === seen) return;
      reported.set(problem, seen);
      logger.error(
        { seen, err: thrown instanceof Error ? thrown.message : undefined },
        `${problem}; the supervisor keeps running`,
      );
    },
    resolved(problem) {
      if (reported.delete(problem)) logger.info({}, `resolved: ${problem}`);
    },
  };
}
