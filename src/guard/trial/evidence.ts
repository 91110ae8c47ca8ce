/**
 * Collects the evidence of a failed trial: the reason, the last exit status and the last log lines. Reads are bounded.
 */
import { fstatSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { readOrEmpty } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { nodePaths } from '../../base/paths.ts';
import type { RollbackView } from '../../ports/agent.ts';
import type { EndedTrial } from './decision.ts';
import { type LastExit, parseLastExit, type RollbackCause } from './trial-file.ts';

/** Content of `data/last-rollback.json`: the reported rollback and the trial that it ended. */
export interface RollbackRecord extends RollbackView {
  trialId: string;
  epoch: number;
}

const tailBytes = 64 * 1024;
const tailLines = 30;
const lineChars = 500;

/**
 * The marker that the supervisor or guard logs at each start. The guard of another release parses it, so the text is fixed.
 */
export function startLine(release: string, atIso: string): string {
  return `== start of releases/${release} at ${atIso} ==`;
}

/** Matches the marker as a line of its own, or as the message of a JSON line from the guard of an installed host. */
const startOf = /^(?:\{.*"msg":")?== start of releases\/([0-9a-f]{64}) at /;
/**
 * The guard shares the log with the release. Its JSON lines begin with the time as a string
 * (systemd/program-ports.ts).
 */
const isGuardLine = (line: string): boolean => startOf.test(line) || line.startsWith('{"time":"');

/**
 * Returns up to 30 lines of up to 500 characters from the last 64 KiB of a log, without the guard's lines. With
 * `release`, it returns only lines since the last start of another release. Returns [] if the log is unreadable.
 */
function readLogTail(file: string, release: string | null): string[] {
  let text: string;
  try {
    text = readTail(file);
  } catch {
    return [];
  }
  const lines = text.split('\n').filter((line) => line !== '');
  return ownLines(lines, release)
    .filter((line) => !isGuardLine(line))
    .slice(-tailLines)
    .map((line) => line.slice(0, lineChars));
}

/** Drops the lines up to this release's first start after another release. Keeps all if no other release started. */
function ownLines(lines: string[], release: string | null): string[] {
  const starts = lines.map((line) => startOf.exec(line)?.[1]);
  const foreign = starts.findLastIndex((hash) => release !== null && hash !== undefined && hash !== release);
  if (foreign < 0) return lines;
  const own = starts.indexOf(release ?? undefined, foreign);
  return own < 0 ? [] : lines.slice(own);
}

function readTail(file: string): string {
  using opened = openFile(file, 'r');
  const size = fstatSync(opened.fd).size;
  const length = Math.min(size, tailBytes);
  const buffer = Buffer.alloc(length);
  const read = readSync(opened.fd, buffer, 0, length, size - length);
  const text = buffer.toString('utf8', 0, read);
  return size > length ? text.slice(text.indexOf('\n') + 1) : text;
}

/** Builds the record of a rollback. Unreadable parts stay empty. Never throws. */
export function rollbackRecord(
  base: string,
  ended: { trial: EndedTrial | null; cause: RollbackCause; why: string; to: string | null; atIso: string },
): RollbackRecord {
  const paths = nodePaths(base);
  const { trial, cause, why, to, atIso } = ended;
  const exit = lastExitOf(paths.lastExit, trial?.release ?? null);
  return {
    updateId: trial?.updateId ?? '',
    release: trial?.release ?? '',
    knownGood: to ?? trial?.knownGood ?? '',
    cause,
    why,
    exitCode: exit?.exitCode ?? null,
    signal: exit?.signal ?? null,
    logTail: readLogTail(join(paths.log, 'daemon.log'), trial?.release ?? null),
    at: atIso,
    trialId: trial?.id ?? '',
    epoch: trial?.epoch ?? 0,
  };
}

function lastExitOf(file: string, release: string | null): LastExit | null {
  const exit = parseLastExit(readOrEmpty(file) ?? '');
  return exit !== null && (release === null || exit.release === release) ? exit : null;
}
