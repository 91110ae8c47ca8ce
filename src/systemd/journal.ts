/** Reads entries of systemd's journal. It is synchronous, because the guard uses it. */

import { spawnSync } from 'node:child_process';
import { errno } from '../base/files.ts';
import { describeTimeout } from '../base/program-limit.ts';
import { fieldsOf } from '../base/strict-fields.ts';
import { ClusterError } from '../errors.ts';

export interface JournalEntry {
  cursor: string;
  fields: Record<string, unknown>;
}

export interface JournalRead {
  matches: string[];
  /** Where to begin; that entry is included. Default: the oldest entry, or with `reverse` the newest. */
  from?: string | undefined;
  reverse: boolean;
  count: number;
  /** Selects the messages that match `pattern`, in any case, from that time of the wall clock on. It needs `reverse`. */
  search?: { pattern: string; fromMs: number };
}

/** `cut` is true if the size limit ended the read. Throws ClusterError 'service-manager'. */
export type JournalReader = (read: JournalRead) => { entries: JournalEntry[]; cut: boolean };

/** It holds many lines of 48 KB, even in the journal's encoding as arrays of numbers. */
const outputBytesMax = 8 << 20;
const outputFields =
  'MESSAGE,SYSLOG_IDENTIFIER,_UID,_SYSTEMD_UNIT,CLAUDECLUSTER_MARK,CLAUDECLUSTER_PREVIOUS,CLAUDECLUSTER_SOURCE';

/** The SyslogIdentifier of a replica (worker.2), of a schedule's runs (its name), or of one-off commands (`run`). */
export const logIdentifier = (service: string, source: string): string => `ccs-${service}/${source}`;

/** `timeoutMs` limits each read. */
export function createJournalReader(timeoutMs: number): JournalReader {
  return ({ matches, from, reverse, count, search }) => {
    const argv = ['--all', '--quiet', '--no-pager', '--output=json', `--output-fields=${outputFields}`];
    if (reverse) argv.push('--reverse');
    if (search !== undefined) {
      // journalctl refuses a cursor beside --since, and without --since it would search the whole journal.
      const since = Math.floor(search.fromMs / 1_000);
      const until = from === undefined ? undefined : Number(partOf(from, 't')) / 1e6;
      if (until !== undefined && until <= since) return { entries: [], cut: false };
      argv.push(`--grep=${search.pattern}`, '--case-sensitive=no', `--since=@${since}`);
      if (until !== undefined) argv.push(`--until=@${until.toFixed(6)}`);
    } else if (from !== undefined) argv.push(`--cursor=${from}`);
    // Without a cursor, --lines counts from the end.
    if (reverse || from !== undefined) argv.push(`--lines=${count}`);
    const options = { timeout: timeoutMs, maxBuffer: outputBytesMax, encoding: 'utf8' } as const;
    const { stdout, stderr, status, error } = spawnSync('journalctl', [...argv, ...matches], options);
    const cut = errno(error) === 'ENOBUFS';
    const seen = describeTimeout(error, timeoutMs) ?? error?.message ?? stderr.trim().slice(0, 300);
    if (!cut && status !== 0 && seen !== '') {
      throw new ClusterError('service-manager', 'cannot read the journal', {
        seen,
        next: 'systemctl status systemd-journald',
      });
    }
    const entries = stdout.split('\n', count).flatMap((line) => {
      const fields = fieldsOf(line);
      return typeof fields?.__CURSOR === 'string' ? [{ cursor: fields.__CURSOR, fields }] : [];
    });
    return { entries, cut };
  };
}

/** A value with control characters, such as colours, arrives as an array of bytes. */
export function textOf(value: unknown): string {
  if (!Array.isArray(value)) return typeof value === 'string' ? value : '';
  return typeof value[0] === 'number' ? Buffer.from(value).toString() : textOf(value[0]);
}

export const isCursor = (text: string): boolean => /^(?:[a-z]=[0-9a-f]{1,32};){3,8}[a-z]=[0-9a-f]{1,32}$/.test(text);

function partOf(cursor: string, key: string): bigint {
  return BigInt(
    `0x${
      cursor
        .split(';')
        .find((part) => part[0] === key)
        ?.slice(2) ?? 0
    }`,
  );
}

/** Orders two entries as the journal does: by sequence number, by the time since boot, and last by the wall clock. */
export function isBefore(one: string, other: string): boolean {
  const same = (key: string): boolean => partOf(one, key) === partOf(other, key);
  const key = same('s') ? 'i' : same('b') ? 'm' : 't';
  return partOf(one, key) < partOf(other, key);
}
