/**
 * Reads and appends to the files of a node's audit log. Each file is named after its first line's number; full files
 * are rotated and the oldest removed. Nothing is cached, because both the daemon and manually run node commands write.
 */
import { constants } from 'node:fs';
import { open, readdir, readFile, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { createDisk, errno, makeDir } from '../../base/files.ts';
import { type AuditEvent, type AuditHead, type AuditLine, hashOfLine, lineAfter, parseLine } from './line.ts';

export interface AuditStorage {
  dir: string;
  /** A file that has reached this size, in bytes, is rotated. */
  fileBytes: number;
  /** How many files are kept. */
  files: number;
}

export interface AuditFile {
  path: string;
  /** The number of its first line. */
  first: number;
}

/** Appends to a file durably. */
export type Append = (path: string, text: string) => Promise<void>;

const namePattern = /^audit-(\d{12})\.jsonl$/;
const pathOf = (dir: string, first: number): string => join(dir, `audit-${String(first).padStart(12, '0')}.jsonl`);

/** Lists the files, oldest first. The list is empty if nothing was ever written. */
export async function auditFiles(dir: string): Promise<AuditFile[]> {
  const names = await readdir(dir).catch((thrown: unknown) => {
    if (errno(thrown) === 'ENOENT') return [];
    throw thrown;
  });
  return names.sort().flatMap((name) => {
    const [, first] = namePattern.exec(name) ?? [];
    return first === undefined ? [] : [{ path: join(dir, name), first: Number(first) }];
  });
}

/** Where the next line goes. */
interface LogEnd {
  files: AuditFile[];
  /** The last complete line, or null if there is none. */
  head: AuditHead | null;
  /** The size of the newest file. */
  bytes: number;
  /** True if incomplete text follows the last complete line. */
  torn: boolean;
}

/** How many bytes to read from the end of a file. Most lines are shorter. */
const endBytes = 65_536;

/** Returns a file's size and last lines. Reads the entire file if its end has no complete line. */
async function readLast(path: string): Promise<{ lines: string[]; bytes: number }> {
  await using file = await open(path, 'r');
  const { size: bytes } = await file.stat();
  const linesFrom = async (from: number): Promise<string[]> => {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(bytes - from), 0, bytes - from, from);
    const lines = buffer.toString('utf8', 0, bytesRead).split('\n');
    return from === 0 ? lines : lines.slice(1); // The first line may be partial.
  };
  const last = await linesFrom(Math.max(0, bytes - endBytes));
  return { bytes, lines: last.some((line) => parseLine(line) !== null) ? last : await linesFrom(0) };
}

async function readEnd(dir: string): Promise<LogEnd> {
  const files = await auditFiles(dir);
  let bytes: number | null = null;
  let torn = false;
  for (const { path } of files.toReversed()) {
    const { lines, bytes: size } = await readLast(path);
    bytes ??= size;
    const unfinished = lines.pop(); // '' when the last line is complete.
    const at = lines.findLastIndex((line) => parseLine(line) !== null);
    torn ||= unfinished !== '' || at < lines.length - 1;
    const line = lines[at];
    if (line !== undefined)
      return { files, bytes, torn, head: { seq: parseLine(line)?.seq ?? 0, hash: hashOfLine(line) } };
  }
  return { files, bytes: bytes ?? 0, torn, head: null };
}

/** Returns the last line, or null if there is none. Throws errno errors. */
export async function headOf(dir: string): Promise<AuditHead | null> {
  return (await readEnd(dir)).head;
}

export const appendDurably: Append = async (path, text) => {
  // O_APPEND never truncates or overwrites, even with concurrent writers.
  await using file = await open(path, constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT, 0o600);
  await file.appendFile(text);
  await file.datasync();
};

/** Writes one line durably. The caller must hold the lock (audit.ts). Throws errno errors. */
export async function appendEvent(
  storage: AuditStorage,
  event: AuditEvent,
  at: string,
  append: Append,
): Promise<AuditHead> {
  const { dir, fileBytes } = storage;
  makeDir(dir);
  const { files, head, bytes, torn } = await readEnd(dir);
  const newest = files.at(-1);
  const seq = (head?.seq ?? 0) + 1;
  const cut = torn ? ({ torn: true } as const) : {};
  if (newest !== undefined && bytes < fileBytes) {
    const line = lineAfter(head, event, { at, ...cut });
    // Terminate a torn line first, so that it is preserved and does not corrupt the new line.
    await append(newest.path, `${torn ? '\n' : ''}${line}\n`);
    return { seq, hash: hashOfLine(line) };
  }
  const gone = files.slice(0, Math.max(0, files.length + 1 - storage.files));
  const kept = [...files.slice(gone.length), { first: seq }];
  // Record the removal in the chain before removing the files.
  const line = lineAfter(head, event, { at, ...cut, dropped: (kept[0]?.first ?? 1) - 1 });
  await append(pathOf(dir, seq), `${line}\n`);
  createDisk().fsyncDir(dir);
  for (const { path } of gone) await unlink(path);
  return { seq, hash: hashOfLine(line) };
}

/** Remote callers may poll often, so only this many of the newest files are read for them. */
const maxRemoteFiles = 2;

/** Returns every complete line of a file verbatim. Throws errno errors. */
export async function completeLines(path: string): Promise<string[]> {
  return (await readFile(path, 'utf8')).split('\n').filter((text) => parseLine(text) !== null);
}

/** Returns the last lines, oldest first. Throws errno errors. */
export async function lastLines(dir: string, count: number): Promise<string[]> {
  const lines: string[] = [];
  for (const { path } of (await auditFiles(dir)).toReversed()) {
    if (lines.length < count) lines.unshift(...(await completeLines(path)));
  }
  return lines.slice(-count);
}

/**
 * Returns recent changes and refusals for remote callers: one line per call, in its latest state. Omits the node
 * commands of updates, and all command lines, which may contain secrets of this host. Throws errno errors.
 */
export async function lastChanges(dir: string, count: number): Promise<AuditLine[]> {
  const calls = new Map<string, AuditLine>();
  const files = (await auditFiles(dir)).slice(-maxRemoteFiles);
  for (const { path } of files) {
    for (const text of await completeLines(path)) {
      const line = parseLine(text);
      if (line === null || line.who.startsWith('node/')) continue;
      const { call = `line ${line.seq}`, method, what } = line;
      calls.set(call, { ...line, what: method === 'ExecuteTask' ? 'a command' : what });
    }
  }
  return [...calls.values()].slice(-count);
}
