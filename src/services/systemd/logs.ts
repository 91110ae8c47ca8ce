/**
 * The log of a service, with the release of each line. Root marks every change of release in the journal, and the
 * following lines belong to that release. A service can neither write a mark nor add lines to another service's log,
 * because the journal itself records the user and the unit of each entry.
 */
import { isBuildHash } from '../../base/build-hash.ts';
import { readTextOrNull } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { LogLine, LogPage, LogQuery } from '../messages.ts';
import { eventFile, parseUid, readEvent } from './events.ts';
import { isBefore, isCursor, type JournalEntry, type JournalReader, textOf } from './journal.ts';
import { checkUnit, serviceUnit } from './paths.ts';

/** The part of the journal that one release wrote. A missing cursor is an open end. */
interface Span {
  from: string | undefined;
  to: string | undefined;
  release: string;
  version: string;
  uid: number | null;
}

export interface LogSource {
  journal: JournalReader;
  /** See `ServicePaths`. */
  events: string;
  /** The wall clock, in ms. */
  nowMs: number;
  /** Hides secrets in a line. */
  mask?(text: string): string;
}

const pageBytesMax = 1_000_000;
const lineLengthMax = 48 * 1024;
const marksMax = 2_000;
/** The cursor of a log that has no line yet. */
const beginning = 'beginning';
/** The prefix of a cursor that reads backwards. */
const before = 'before:';

/** Throws ClusterError 'usage' for an invalid cursor, and 'service-manager'. */
export function readServiceLog(source: LogSource, query: LogQuery): LogPage {
  const { service, cursor, limit, release, sinceMs = source.nowMs } = query;
  const { reverse, after } = parseCursor(cursor);
  const spans = readSpans(source, service).filter((span) => !release || span.release === release);
  const page: LogPage = { lines: [], cursor: cursor || beginning, more: false };
  let bytes = 0;
  let previous = '';
  for (const { entry, span } of scan(source, service, spans, { reverse, after, count: limit + 2 })) {
    const line = lineOf(entry, span, source.mask);
    const tooOld = Date.parse(line.at) < source.nowMs - sinceMs;
    bytes += Buffer.byteLength(JSON.stringify(line)) + 1;
    const full = page.lines.length >= limit || bytes > pageBytesMax;
    if (reverse ? page.cursor === beginning : !full) page.cursor = entry.cursor;
    page.more = full && !reverse;
    if (reverse && bytes > pageBytesMax) page.earlier = before + previous;
    if (full || (tooOld && reverse)) break;
    previous = entry.cursor;
    if (!tooOld) page.lines.push(line);
    // Do not search older spans for a line that has no room.
    if (reverse && page.lines.length === limit) break;
  }
  if (reverse) page.lines.reverse();
  return page;
}

function parseCursor(cursor = ''): { reverse: boolean; after: string | undefined } {
  if (cursor === '' || cursor === beginning) return { reverse: cursor === '', after: undefined };
  const reverse = cursor.startsWith(before);
  const after = reverse ? cursor.slice(before.length) : cursor;
  if (!isCursor(after)) throw new ClusterError('usage', 'invalid log cursor');
  return { reverse, after };
}

function lineOf({ fields }: JournalEntry, { release, version }: Span, mask = (text: string) => text): LogLine {
  const at = new Date(Number(fields.__REALTIME_TIMESTAMP) / 1_000).toISOString();
  return { at, release, version, text: mask(textOf(fields.MESSAGE)).slice(0, lineLengthMax) };
}

/** Returns the spans, oldest first. The first one covers the lines whose mark the journal has already deleted. */
function readSpans({ journal, events }: LogSource, service: string): Span[] {
  const current = readTextOrNull(eventFile(events, 'marked'));
  const matches = ['_UID=0', `CLAUDECLUSTER_SERVICE=${service}`];
  const marks = journal({ matches, reverse: true, count: marksMax }).entries.reverse();
  const oldest = marks[0] === undefined ? current : marks[0].fields.CLAUDECLUSTER_PREVIOUS;
  return [oldest, ...marks.map((mark) => mark.fields.CLAUDECLUSTER_MARK)].map((text, at) => {
    const [release, uid, ...version] = textOf(text).trim().split(' ');
    const bounds = { from: marks[at - 1]?.cursor, to: marks[at]?.cursor };
    return { ...bounds, release: isBuildHash(release) ? release : '', version: version.join(' '), uid: parseUid(uid) };
  });
}

/** Yields the service's entries within the spans. It reads `count` at a time, and jumps over the gaps between spans. */
function* scan(
  { journal, events }: LogSource,
  service: string,
  spans: Span[],
  { reverse, after, count }: { reverse: boolean; after: string | undefined; count: number },
): Generator<{ entry: JournalEntry; span: Span }> {
  const [near, far] = reverse ? (['to', 'from'] as const) : (['from', 'to'] as const);
  const precedes = (one: string | undefined, other: string | undefined): boolean =>
    one !== undefined && other !== undefined && (reverse ? isBefore(other, one) : isBefore(one, other));
  const left = (reverse ? spans.toReversed() : spans).filter((span) => !precedes(span[far], after));
  const units = [serviceUnit(service), checkUnit(service), readEvent(events, 'unit')].filter(Boolean);
  const matches = matchesOf(service, units, left);
  for (let position = after; left[0] !== undefined; ) {
    const from = position === undefined || precedes(position, left[0][near]) ? left[0][near] : position;
    const { entries, cut } = journal({ matches, from, reverse, count });
    const fresh = entries.filter((entry) => from === undefined || precedes(from, entry.cursor));
    for (const entry of fresh) {
      position = entry.cursor;
      while (precedes(left[0]?.[far], position)) left.shift();
      const span = left.at(0);
      if (span !== undefined && !precedes(position, span[near]) && isOwn(entry, units, span)) yield { entry, span };
    }
    if (fresh.length === 0 || (!cut && entries.length < count)) return;
  }
}

/** The journal records no unit for a process that exits right after it writes. Its user still identifies it. */
function matchesOf(service: string, units: string[], spans: Span[]): string[] {
  const users = [...new Set(spans.flatMap(({ uid }) => (uid === null ? [] : `_UID=${uid}`)))];
  const byUser = users.length === 0 ? [] : ['+', `SYSLOG_IDENTIFIER=ccs-${service}`, ...users];
  return [...units.map((unit) => `_SYSTEMD_UNIT=${unit}`), ...byUser];
}

function isOwn({ fields }: JournalEntry, units: string[], { uid }: Span): boolean {
  if (fields._SYSTEMD_UNIT === undefined) return fields._UID === String(uid);
  return units.includes(textOf(fields._SYSTEMD_UNIT)) && fields.CLAUDECLUSTER_MARK === undefined;
}
