/**
 * Runs the commands that lock a repository. `restic unlock` takes a lock for stale if it has this host's name and a
 * process that it cannot signal. That also fits a live lock of another user, or of an old server with the same name. So
 * it runs only for a lock that this host has left behind, or that nobody renews.
 */
import { mkdirSync } from 'node:fs';
import { hostname, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { orElse, quietly, readTextOrNull, writeTextAtomic } from '../../../base/files.ts';
import { failedAs } from './failures.ts';
import { type Call, type Outcome, runRestic, type Session } from './run.ts';

/** restic renews its lock every five minutes. */
const abandonedMinutes = 11;

/** Whether nobody holds the lock that restic's `output` describes. `ownPids` are this host's earlier runs. */
export function isAbandoned(output: string, ownPids: string[]): boolean {
  const [, pid = '', host] = /by PID (\d+) on (\S*)/.exec(output) ?? [];
  const [, hours = 0, minutes = 0] = /\((?:(\d+)h)?(\d+)m[\d.]+s ago\)/.exec(output) ?? [];
  return (host === hostname() && ownPids.includes(pid)) || Number(hours) * 60 + Number(minutes) >= abandonedMinutes;
}

/** Waits up to `waitMs` for the locks of others. Throws like `runRestic`. */
export async function runLocking(session: Session, call: Call, waitMs: number): Promise<Outcome> {
  const file = join(session.env.RESTIC_CACHE_DIR ?? tmpdir(), 'lock-holders');
  const ownPids = (): string[] => orElse(() => readTextOrNull(file), null)?.split(' ') ?? [];
  // It is on the disk before restic has derived its key, and so before the lock.
  const onStart = (pid: number): void =>
    quietly(() => {
      mkdirSync(dirname(file), { recursive: true });
      writeTextAtomic(file, [...ownPids().slice(-100), pid].join(' '));
    });
  const deadlineMs = performance.now() + waitMs;
  for (let attempt = 0; ; attempt += 1) {
    try {
      return await runRestic(session, { ...call, onStart });
    } catch (thrown) {
      if (!failedAs(thrown, 'locked')) throw thrown;
      const isStale = isAbandoned(thrown.output, ownPids());
      if (isStale) await unlock(session);
      if (isStale && attempt === 0) continue;
      const leftMs = deadlineMs - performance.now();
      if (leftMs <= 0) throw thrown;
      session.onProgress({ step: "waiting for the repository's lock" });
      // Hosts on one schedule must not collide again.
      const pauseMs = Math.min(2 ** attempt, 15) * (500 + Math.random() * 1000);
      await sleep(Math.min(pauseMs, leftMs), undefined, { signal: session.signal });
    }
  }
}

/** restic probes a lock's process with SIGHUP. After a reboot, that number may be ours. */
async function unlock(session: Session): Promise<void> {
  const ignore = (): void => {};
  process.on('SIGHUP', ignore);
  await runRestic(session, { args: ['unlock'] }).finally(() => process.off('SIGHUP', ignore));
}
