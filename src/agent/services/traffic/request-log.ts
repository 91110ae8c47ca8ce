/**
 * The latest requests of each service on this host, in the daemon's memory. Each service has its own limits, so a busy
 * one evicts only its own requests. A cursor is `LOG:NUMBER`, and `before:LOG:NUMBER` reads backwards.
 */
import { randomUUID } from 'node:crypto';
import { ClusterError } from '../../../errors.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { ReleaseRef } from '../../../ports/release-info.ts';
import { keptRequests } from '../../../services/log-sources.ts';
import type { LogLine, LogPage, LogQuery } from '../../../services/messages.ts';
import type { RequestEntry } from '../../../services/service-host.ts';

export interface RequestLog {
  /** @param release the one that responded, or null if the proxy did */
  add(entry: RequestEntry, release: Release | null): void;
  /** Throws ClusterError 'usage' for an invalid cursor. */
  read(query: LogQuery): LogPage;
  /** Forgets the requests of all other services. */
  keepOnly(services: readonly string[]): void;
}

type Release = Pick<ReleaseRef, 'buildHash' | 'version'>;

interface Row {
  atMs: number;
  release: Release | null;
  /** `Fields` as JSON. One string is smaller than nine values, and does not retain the buffer that they were cut from. */
  json: string;
}

type Fields = [
  client: string,
  method: string,
  host: string,
  path: string,
  query: string,
  status: number,
  bytes: number,
  durationMs: number,
  handledBy: string,
];

interface Log {
  /** A cursor of another log, as from before a restart of the daemon, reads this one from its beginning. */
  id: string;
  /** The number of the first row. */
  first: number;
  rows: Row[];
  bytes: number;
}

/** With ordinary paths, `keptRequests` is reached first. */
const keptBytes = 500_000;
const pageBytes = 900_000;

export function createRequestLog(clock: Pick<Clock, 'wallIso'>): RequestLog {
  const logs = new Map<string, Log>();
  return {
    add({ service, atMs, client, method, host, path, query, status, bytes, durationMs, handledBy }, release) {
      // The host that serves a forwarded request logs it.
      if (handledBy === 'peer') return;
      const log = logs.getOrInsertComputed(service, () => ({ id: randomUUID(), first: 0, rows: [], bytes: 0 }));
      const fields: Fields = [client, method, host, path, query, status, bytes, durationMs, handledBy];
      const json = JSON.stringify(fields);
      log.rows.push({ atMs, release, json });
      log.bytes += json.length;
      for (; log.rows.length > keptRequests || log.bytes > keptBytes; log.first++) {
        log.bytes -= log.rows.shift()?.json.length ?? 0;
      }
    },
    read: (query) =>
      readPage(logs.get(query.service) ?? { id: 'none', first: 0, rows: [] }, query, Date.parse(clock.wallIso())),
    keepOnly(services) {
      for (const service of logs.keys()) if (!services.includes(service)) logs.delete(service);
    },
  };
}

function readPage({ id, first, rows }: Omit<Log, 'bytes'>, query: LogQuery, nowMs: number): LogPage {
  const parts = /^(?:(before:)?([\w-]+):(\d{1,15}))?$/.exec(query.cursor ?? '');
  if (parts === null)
    throw new ClusterError('usage', 'invalid log cursor', { next: 'read the log again without a cursor' });
  const [, before, ofLog, number] = parts;
  const isForwards = ofLog !== undefined && before === undefined;
  const position = ofLog === undefined ? rows.length : ofLog === id ? Number(number) - first : 0;
  const start = Math.min(Math.max(position, 0), rows.length);
  const lines: LogLine[] = [];
  let room = pageBytes;
  let index = isForwards ? start : start - 1;
  for (let row = rows[index]; row && lines.length < query.limit; row = rows[index]) {
    const isRecent = query.sinceMs === undefined || nowMs - row.atMs <= query.sinceMs;
    if (isRecent && (query.release === undefined || query.release === row.release?.buildHash)) {
      const line = lineOf(row, query.queryStrings === true);
      room -= JSON.stringify(line).length;
      if (room < 0) break;
      lines.push(line);
    }
    index += isForwards ? 1 : -1;
  }
  if (isForwards) {
    const missed = position < 0 && { missed: -position };
    return { lines, cursor: `${id}:${first + index}`, more: index < rows.length, ...missed };
  }
  const earlier = room < 0 && { earlier: `before:${id}:${first + index + 1}` };
  return { lines: lines.reverse(), cursor: `${id}:${first + rows.length}`, more: false, ...earlier };
}

/** Its text is like "203.0.113.9 GET shop.example.com/cart 200 12ms 5120B". */
function lineOf({ atMs, release, json }: Row, withQuery: boolean): LogLine {
  const [client, method, host, path, stored, status, bytes, durationMs, handledBy] = JSON.parse(json) as Fields;
  const query = withQuery ? stored : '';
  const url = `${host}${path}${query && `?${query}`}`;
  const remark = handledBy === 'instance' ? '' : ` (${handledBy})`;
  return {
    at: new Date(atMs).toISOString(),
    release: release?.buildHash ?? '',
    version: release?.version ?? '',
    text: `${client} ${method} ${url} ${status} ${durationMs}ms ${bytes}B${remark}`,
    request: { client, method, host, path, ...(query && { query }), status, bytes, durationMs, handledBy },
  };
}
