/** A daemon that another process started: watched by who it is, for its end comes to its parent alone. */
import { asIdentity, isSameProcess } from '../../../base/boot.ts';
import { readTextOrNull } from '../../../base/files.ts';
import type { Clock } from '../../../ports/clock.ts';
import { type Daemon, daemonFile, type Exit } from './child.ts';
import type { DaemonNote } from './handover.ts';

/** The poll interval for an adopted daemon, in ms. A restart waits at least 100 ms anyway. */
const lookMs = 200;
/** How long to wait for the daemon's parent to report its exit status, and the poll interval for that, in ms. */
const wordMs = 1000;
const wordLookMs = 20;

/**
 * Adopts a daemon that another process started. Only the parent receives the exit status, so this polls the process
 * identity. If `told` does not provide the status within a second of the exit, exitCode and signal are null.
 */
export function adoptDaemon(note: DaemonNote, clock: Clock, told: ((pid: number) => Exit | null) | null): Daemon {
  const { pid, startTime, bootId, release, run, startedAtMs } = note;
  const identity = { pid, startTime, bootId };
  const given = new AbortController();
  const exited = untilGone();
  async function untilGone(): Promise<Exit> {
    while (isSameProcess(identity)) {
      if (given.signal.aborted) return new Promise(() => {});
      await clock.sleep(lookMs, given.signal);
    }
    const until = clock.nowMs() + wordMs;
    while (told !== null && told(pid) === null && clock.nowMs() < until) await clock.sleep(wordLookMs);
    return told?.(pid) ?? { exitCode: null, signal: null };
  }
  return { pid, identity, run, release, startedAtMs, exited, adopted: true, letGo: () => given.abort() };
}

/** Reads the record that the supervisor wrote when it started the daemon. Returns null if there is none. */
function noteOnDisk(base: string, clock: Clock): DaemonNote | null {
  try {
    const value: unknown = JSON.parse(readTextOrNull(daemonFile(base)) ?? 'null');
    const identity = asIdentity(value);
    if (identity === null) return null;
    const { release, run, startedAtMs } = value as Record<string, unknown>;
    return {
      ...identity,
      release: typeof release === 'string' ? release : null,
      run: typeof run === 'string' ? run : '',
      startedAtMs: typeof startedAtMs === 'number' ? startedAtMs : clock.nowMs(),
    };
  } catch {
    return null;
  }
}

/**
 * Returns the daemon to adopt from a supervisor that exited or hangs. A live daemon recorded on disk comes first,
 * because it may have started after the last message. Otherwise it is the daemon from that message, dead or alive.
 */
export function daemonLeftBy(base: string, word: DaemonNote | null, clock: Clock): DaemonNote | null {
  const noted = noteOnDisk(base, clock);
  return noted !== null && isSameProcess(noted) ? noted : word;
}
