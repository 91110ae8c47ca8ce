/**
 * Finds the place in PostgreSQL's log at which a replay to a time ends. `recovery_target_time` goes on up to the next
 * commit, and so applies what no rollback undoes: a later DROP DATABASE deletes its files before it commits.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { readLines } from '../../read-lines.ts';
import { runTool } from './programs.ts';

/** This many segments lie on the disk at a time. Windows share one, so that none misses a record across their border. */
const windowSegments = 4;
const commitLine = /^rmgr: .*? lsn: (\w+\/\w+), prev \S+ desc: COMMIT(?:_PREPARED \d+:)? ([\d-]{10}) ([\d:.]{12})/;
/** The last segment is partial, and PostgreSQL's programs read only whole ones. */
const unzip = 'gzip -dc < "$1" > "$2" && exec truncate --size=16M "$2"';

export interface Search {
  bin: string;
  /** The directories of the base and of the compressed log, and a new one for the search. */
  base: string;
  log: string;
  scratch: string;
  /** ISO 8601. It includes its whole millisecond. */
  at: string;
  signal: AbortSignal;
}

const numberOf = (lsn: string): bigint =>
  BigInt(
    `0x${lsn
      .split('/')
      .map((half) => half.padStart(8, '0'))
      .join('')}`,
  );
const textOf = (lsn: bigint): string => `${(lsn >> 32n).toString(16)}/${(lsn & 0xffff_ffffn).toString(16)}`;
const segmentOf = (file: string): string => file.slice(0, 24);

/** `last` is the start of the last commit up to the time. 'broken': a segment is missing or damaged before a later one. */
async function readWindow(
  { bin, scratch, at, signal }: Search,
  files: string[],
): Promise<{ last: string | undefined; end: 'later-commit' | 'window' | 'broken' }> {
  const range = [files[0], files.at(-1)].map((file = '') => segmentOf(file));
  const child = spawn(join(bin, 'pg_waldump'), ['--rmgr=Transaction', `--path=${scratch}`, ...range], {
    cwd: '/',
    env: { TZ: 'UTC' },
    stdio: ['ignore', 'pipe', 'ignore'],
    signal,
  });
  let last: string | undefined;
  let hasLater = false;
  const read = readLines(child.stdout, (lines) => {
    for (const line of lines) {
      const [, lsn, date, time] = commitLine.exec(line) ?? [];
      hasLater ||= lsn !== undefined && `${date}T${time}Z` > at;
      if (hasLater) return void child.kill();
      last = lsn ?? last;
    }
  });
  const [[code]] = await Promise.all([once(child, 'close'), read]);
  if (hasLater) return { last, end: 'later-commit' };
  return { last, end: code === 0 ? 'window' : 'broken' };
}

/**
 * Returns the LSN before whose first record the replay ends: that after the last commit up to the time, or the end of the
 * base. Returns null if the log does not lead to a later commit without a break. Throws errno errors.
 */
export async function findEndOfMoment(search: Search): Promise<string | null> {
  const { base, log, scratch, signal } = search;
  const [, first = ''] = /\(file (\w{24})\)/.exec(readFileSync(join(base, 'backup_label'), 'utf8')) ?? [];
  const [, baseEnd = '0/0'] = /"End-LSN": "(\w+\/\w+)"/.exec(readFileSync(join(base, 'backup_manifest'), 'utf8')) ?? [];
  const all = readdirSync(log)
    .filter((file) => /^[0-9A-F]{24}\.gz(\.partial)?$/.test(file) && file >= first)
    .sort();
  let end = numberOf(baseEnd);
  for (let from = 0; from < all.length; from += windowSegments - 1) {
    const files = all.slice(from, from + windowSegments);
    mkdirSync(scratch);
    try {
      // A damaged segment ends the reading there, and may lie after the moment.
      for (const file of files)
        await runTool(['sh', '-c', unzip, 'sh', join(log, file), join(scratch, segmentOf(file))], { signal }).catch(
          () => {},
        );
      const found = await readWindow(search, files);
      if (found.last !== undefined && numberOf(found.last) >= end) end = numberOf(found.last) + 1n;
      if (found.end !== 'window') return found.end === 'later-commit' ? textOf(end) : null;
    } finally {
      rmSync(scratch, { recursive: true });
    }
  }
  return null;
}
