/** The log, disk and clock of the package's programs that run as root. */
import { randomBytes } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonicMs } from '../base/boot.ts';
import { createDisk, type Disk } from '../base/files.ts';
import { stderrDestination } from '../base/stderr.ts';
import { readUserTextOrNull } from '../base/user-text.ts';
import type { Clock } from '../ports/clock.ts';

/** The context of a log line, where known. */
export interface LogContext {
  updateId?: string;
  epoch?: number;
  release?: string;
}

export type RootLog = (msg: string, about?: LogContext) => void;

/**
 * Logs one JSON object per line, with the daemon's field names. Neither this function nor the logger throws: a failed
 * line or field is omitted, so that logging never blocks a rollback (P3).
 * @param to a file descriptor. Default: standard output, which systemd sends to the journal
 */
export function createRootLog(nodeConfig: string, wallIso: () => string, to = 1): RootLog {
  const nodeId = nodeIdIn(nodeConfig);
  const { write } = stderrDestination(to);
  return (msg, about = {}) => write(`${JSON.stringify({ time: wallIso(), nodeId, ...about, msg })}\n`);
}

/**
 * Reads nodeId in the form that `init` and `join` write. Returns undefined if the host is not a node yet or the form
 * differs. The guard runs before every start of the daemon, so it does not load a YAML parser.
 */
function nodeIdIn(nodeConfig: string): string | undefined {
  try {
    return /^nodeId: *(["']?)([\w.-]+)\1 *$/m.exec(readUserTextOrNull(nodeConfig) ?? '')?.[2];
  } catch {
    return undefined;
  }
}

/** Creates files that belong to root and are world-readable, so that the daemon can read the trial state. */
export function createHostDisk(): Disk {
  const disk = createDisk();
  return {
    ...disk,
    create: (path, text) => disk.create(path, text, 0o644),
    mkdir: (path) => void mkdirSync(path, { recursive: true, mode: 0o755 }),
  };
}

/** The Clock port for the package's programs, which do not import adapters. */
export const rootClock: Clock = {
  nowMs: monotonicMs,
  wallIso: () => new Date().toISOString(),
  sleep: (ms, signal) => sleep(ms, undefined, { signal }).catch(() => {}),
  randomId: (bytes) => randomBytes(bytes).toString('hex'),
};

/** Sets the exit code of a program: the result of its `main`, or 1 after `report` has received its error. */
export function exitWith(main: Promise<number>, report: (thrown: unknown) => void): void {
  const failed = (thrown: unknown): number => {
    report(thrown);
    return 1;
  };
  void main.catch(failed).then((code) => {
    process.exitCode = code;
  });
}
