/**
 * The log of a service: numbered files with one JSON line for each line of output. Files are never renamed, so a cursor
 * (`FILE:OFFSET`) stays valid across rotations and restarts. `before:FILE:OFFSET` reads backwards.
 */
import { appendFileSync, createReadStream, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { namesIn, orElse, quietly } from '../../base/files.ts';
import { fieldsOf, isText } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { type LogSearch, writeSigns } from '../../services/log-signs.ts';
import { isSelected } from '../../services/log-sources.ts';
import type { LogLine, LogPage } from '../../services/messages.ts';

const keptFiles = 10;
const pageBytes = 900_000;
const fileOf = (dir: string, number: number): string => join(dir, `${number}.jsonl`);

/** It is written after each line with the words of a denied write. */
const signFile = (dir: string): string => join(dir, 'sign');
const writeSign = new RegExp(writeSigns, 'i');

/** Returns the time of the latest such line on the wall clock, in ms, or 0. Never throws. */
export function latestSignMs(dir: string): number {
  return orElse(() => statSync(signFile(dir), { throwIfNoEntry: false })?.mtimeMs ?? 0, 0);
}

function fileNumbers(dir: string): number[] {
  const names = namesIn(dir).filter((name) => /^\d+\.jsonl$/.test(name));
  return names.map((name) => Number.parseInt(name, 10)).sort((a, b) => a - b);
}

/** Creates the only writer of a log. It never throws: on a full disk the lines are lost. */
export function createLogWriter(dir: string, fileBytes = 2 * 1024 * 1024): (lines: LogLine[]) => void {
  let current = fileNumbers(dir).at(-1) ?? 1;
  // A crash or a failed write may have left half a line.
  let clean = false;
  const append = (lines: LogLine[]): void => {
    if ((statSync(fileOf(dir, current), { throwIfNoEntry: false })?.size ?? 0) >= fileBytes) {
      current += 1;
      rmSync(fileOf(dir, current - keptFiles), { force: true });
    }
    const text = `${clean ? '' : '\n'}${lines.map((line) => `${JSON.stringify(line)}\n`).join('')}`;
    clean = false;
    appendFileSync(fileOf(dir, current), text, { mode: 0o600 });
    clean = true;
  };
  return (lines) => {
    for (let at = 0; at < lines.length; at += 1000) quietly(() => append(lines.slice(at, at + 1000)));
    if (lines.some(({ text }) => writeSign.test(text))) quietly(() => writeFileSync(signFile(dir), '\n'));
  };
}

interface Entry {
  line: LogLine;
  offset: number;
  bytes: number;
}

/** `nowIso` is the host's wall clock. Throws ClusterError 'usage' for an invalid cursor. */
export async function readLog(dir: string, query: LogSearch, nowIso: string): Promise<LogPage> {
  const sinceMs = Date.parse(nowIso) - (query.sinceMs ?? Number.POSITIVE_INFINITY);
  const pattern = new RegExp(query.pattern ?? '', 'i');
  const matches = ({ line }: Entry): boolean =>
    pattern.test(line.text) &&
    (query.release ?? line.release) === line.release &&
    isSelected(query, line) &&
    Date.parse(line.at) >= sinceMs;
  const lines: LogLine[] = [];
  let bytes = 0;
  /** Adds the matching entries to the page. Returns the first one that does not fit. */
  const fill = (entries: Entry[]): Entry | null => {
    for (const entry of entries.filter(matches)) {
      bytes += entry.bytes;
      if (lines.length >= query.limit || bytes > pageBytes) return entry;
      lines.push(entry.line);
    }
    return null;
  };
  const before = /^before:(\d{1,12}):(\d{1,12})$/.exec(query.cursor ?? '');
  if (query.cursor && before === null) return { lines, ...(await readForwards(dir, query.cursor, fill)) };
  const { cursor, earlier } = await readBackwards(dir, before?.slice(1).map(Number) ?? [], fill, sinceMs);
  return { lines: lines.reverse(), cursor, more: false, ...(earlier && lines.length < query.limit ? { earlier } : {}) };
}

type Fill = (entries: Entry[]) => Entry | null;

async function readForwards(dir: string, from: string, fill: Fill): Promise<Omit<LogPage, 'lines'>> {
  if (!/^\d{1,12}:\d{1,12}$/.test(from))
    throw new ClusterError('usage', 'invalid log cursor', { next: 'read the log again without a cursor' });
  const [first = 0, offset = 0] = from.split(':').map(Number);
  let cursor = from;
  for (const number of fileNumbers(dir).filter((one) => one >= first)) {
    const { entries, end } = await readEntries(fileOf(dir, number), number === first ? offset : 0);
    const next = fill(entries);
    cursor = `${number}:${next?.offset ?? end}`;
    if (next !== null) return { cursor, more: true };
  }
  return { cursor, more: false };
}

async function readBackwards(
  dir: string,
  [last = Number.POSITIVE_INFINITY, endOffset = 0]: number[],
  fill: Fill,
  sinceMs: number,
): Promise<Pick<LogPage, 'cursor' | 'earlier'>> {
  let cursor = '';
  for (const number of fileNumbers(dir).reverse()) {
    if (number > last) continue;
    const { entries, end } = await readEntries(fileOf(dir, number), 0);
    cursor ||= `${number}:${end}`;
    const next = fill(entries.filter(({ offset }) => number < last || offset < endOffset).reverse());
    if (next !== null) return { cursor, earlier: `before:${number}:${next.offset + next.bytes}` };
    if (Date.parse(entries[0]?.line.at ?? '') < sinceMs) break;
  }
  return { cursor: cursor || '0:0' };
}

/** Reads the complete lines from `start` on. A file that was rotated away meanwhile is empty. */
async function readEntries(file: string, start: number): Promise<{ entries: Entry[]; end: number }> {
  const data = await buffer(createReadStream(file, { start })).catch(() => Buffer.alloc(0));
  const entries: Entry[] = [];
  let from = 0;
  for (let to = data.indexOf('\n'); to >= 0; from = to + 1, to = data.indexOf('\n', from)) {
    const { at, release, version, process, job, text } = fieldsOf(data.toString('utf8', from, to)) ?? {};
    if (!isText(at) || !isText(release) || !isText(version) || !isText(text, 65_536)) continue;
    const writer = { ...(isText(process) && { process }), ...(isText(job) && { job }) };
    entries.push({ line: { at, release, version, ...writer, text }, offset: start + from, bytes: to - from });
  }
  return { entries, end: start + from };
}
