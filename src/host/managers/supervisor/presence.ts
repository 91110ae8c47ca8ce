/**
 * What makes one process the supervisor of a base: its lock, and its socket. Neither is worth an end (P3): a disk that
 * takes no new file gets the supervision all the same, and both are tried again at every turn.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ProcessIdentity } from '../../../base/boot.ts';
import type { LineServer } from '../../../base/line-socket.ts';
import { inheritLock, type LockAttempt, lockHolder, tryLock } from '../../../base/lock.ts';
import { nodePaths } from '../../../base/paths.ts';
import { ClusterError } from '../../../errors.ts';
import type { Complaints } from './complaints.ts';
import { askSupervisor, type SupervisorReply, type SupervisorRequest, serveSupervisor } from './socket.ts';

export interface Presence {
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

export interface PresenceDeps {
  base: string;
  complaints: Complaints;
  handle(request: SupervisorRequest): SupervisorReply | Promise<SupervisorReply>;
}

const lockMatter = 'cannot lock the base directory';
const socketMatter =
  'cannot create the control socket, so restarts cannot be requested and this node cannot be updated';

export const supervisorLock = (base: string): string => join(nodePaths(base).run, 'supervisor.lock');

export function createPresence({ base, complaints, handle }: PresenceDeps): Presence {
  const path = supervisorLock(base);
  let unlock: (() => void) | null = null;
  let server: LineServer | null = null;

  const lock = (take: () => LockAttempt): LockAttempt | null => {
    try {
      const attempt = take();
      if (attempt.held) {
        unlock = attempt.release;
        complaints.over(lockMatter);
      } else {
        complaints.say(lockMatter, `process ${attempt.by?.pid ?? '?'} holds it`);
      }
      return attempt;
    } catch (error) {
      complaints.say(lockMatter, error);
      return null;
    }
  };
  const serve = async (): Promise<void> => {
    try {
      const former = server;
      server = await serveSupervisor(base, handle);
      // Our previous socket is unreachable, because a successor replaced its path.
      void former?.close();
      complaints.over(socketMatter);
    } catch (error) {
      complaints.say(socketMatter, error instanceof ClusterError ? (error.cause ?? error) : error);
    }
  };

  return {
    async claim() {
      const attempt = lock(() => tryLock(path, 'supervise'));
      if (attempt?.held === false) throw taken(base, attempt.by?.pid);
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
  if (holder !== null && holder.pid !== process.pid) throw taken(base, holder.pid);
  const answer = await askSupervisor(base, { cmd: 'status' }, 2000).catch(() => null);
  if (answer !== null) throw taken(base, answer.status?.pid);
}

function taken(base: string, pid: number | undefined): ClusterError {
  return new ClusterError('refused', 'this base directory already has a supervisor', {
    seen: `process ${pid ?? '?'} supervises ${base}`,
    wanted: 'one supervisor per base directory',
    next: `stop it first: kill ${pid ?? 'PID'}`,
  });
}
