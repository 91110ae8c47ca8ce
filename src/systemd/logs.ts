/**
 * The log of a service, with the source and the release of each line. A source is `web`, a slot, a replica or a job, and
 * has its own identifier in the journal. Root marks every change of a source's release there, and its following lines
 * belong to that release. A service can neither write a mark nor add lines to another service's log, because the
 * journal itself records the user and the unit of each entry. A database is a source too, which has only its unit and
 * belongs to no release.
 */
import { isBuildHash } from '../base/build-hash.ts';
import { namesIn, readTextOrNull } from '../base/files.ts';
import { ClusterError } from '../errors.ts';
import { rehearsalJob } from '../ports/rehearsal.ts';
import { type Engine, engines, unitOf } from '../services/databases.ts';
import type { LogSearch } from '../services/log-signs.ts';
import { isSelected, processOf } from '../services/log-sources.ts';
import type { LogLine, LogPage, LogQuery } from '../services/messages.ts';
import { isSlot } from '../services/spec.ts';
import { eventFile, parseUid, readEvent } from './events.ts';
import { isBefore, isCursor, type JournalEntry, type JournalReader, logIdentifier, textOf } from './journal.ts';
import { checkUnit, replicaUnit, serviceUnit } from './service-paths.ts';

/** The part of the journal that one source wrote in one release. A missing cursor is an open end. */
interface Span {
  source: string;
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

/** The marks and the identifier of `web` name no source. */
const web = '';
/** A schedule may be named after a database, but no name has a colon. */
const databaseSource = ({ kind }: Engine): string => `:${kind}`;
const engineOf = (source: string): Engine | undefined => engines.find((engine) => databaseSource(engine) === source);
const databaseSpans: Span[] = engines.map((engine) => ({
  source: databaseSource(engine),
  from: undefined,
  to: undefined,
  release: '',
  version: '',
  uid: null,
}));
const pageBytesMax = 1_000_000;
const lineLengthMax = 48 * 1024;
const marksMax = 2_000;
/** The cursor of a log that has no line yet. */
const beginning = 'beginning';
/** The prefix of a cursor that reads backwards. */
const before = 'before:';

/** Throws ClusterError 'usage' for an invalid cursor, and 'service-manager'. */
export function readServiceLog(source: LogSource, query: LogSearch): LogPage {
  const { service, cursor, limit, release, pattern, sinceMs = source.nowMs } = query;
  const { reverse, after } = parseCursor(cursor);
  const spans = [...readSpans(source, service), ...databaseSpans].filter(
    (span) => (!release || span.release === release) && isSourceSelected(query, span.source),
  );
  const page: LogPage = { lines: [], cursor: cursor || beginning, more: false };
  let bytes = 0;
  let previous = '';
  const search = pattern !== undefined && reverse && { pattern, fromMs: source.nowMs - sinceMs };
  const journal: JournalReader = search ? (read) => source.journal({ ...read, search }) : source.journal;
  for (const { entry, span } of scan({ ...source, journal }, service, spans, { reverse, after, count: limit + 2 })) {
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

const isJob = (source: string): boolean => processOf(source) === source && engineOf(source) === undefined;

/** The guard asks for one slot, because both may run the same release. */
const isSourceSelected = (query: LogQuery, source: string): boolean =>
  isSlot(query.process) ? source === query.process : isSelected(query, writerOf(source));

function writerOf(source: string): Pick<LogLine, 'process' | 'job'> {
  if (source === web || isSlot(source)) return {};
  return isJob(source) ? { job: source } : { process: engineOf(source)?.kind ?? source };
}

function lineOf({ fields }: JournalEntry, span: Span, mask = (text: string) => text): LogLine {
  const { source, release, version } = span;
  const at = new Date(Number(fields.__REALTIME_TIMESTAMP) / 1_000).toISOString();
  return { at, release, version, ...writerOf(source), text: mask(textOf(fields.MESSAGE)).slice(0, lineLengthMax) };
}

/**
 * Returns the spans of all sources, oldest first for each. The first one of a source covers the lines whose mark the
 * journal has already deleted.
 */
function readSpans({ journal, events }: LogSource, service: string): Span[] {
  const matches = ['_UID=0', `CLAUDECLUSTER_SERVICE=${service}`];
  const all = journal({ matches, reverse: true, count: marksMax }).entries.reverse();
  const markedSource = ({ fields }: JournalEntry): string => textOf(fields.CLAUDECLUSTER_SOURCE);
  const ofThisBoot = namesIn(events).flatMap((name) => /^marked\.([a-z].*)/.exec(name)?.[1] ?? []);
  return [...new Set([web, ...ofThisBoot, ...all.map(markedSource)])].flatMap((source) => {
    const marks = all.filter((mark) => markedSource(mark) === source);
    const markFile = `${eventFile(events, 'marked')}${source && `.${source}`}`;
    const oldest = marks[0] === undefined ? readTextOrNull(markFile) : marks[0].fields.CLAUDECLUSTER_PREVIOUS;
    return [oldest, ...marks.map((mark) => mark.fields.CLAUDECLUSTER_MARK)].map((text, at) => {
      const [hash, uid, ...version] = textOf(text).trim().split(' ');
      const release = isBuildHash(hash) ? hash : '';
      const bounds = { from: marks[at - 1]?.cursor, to: marks[at]?.cursor };
      return { source, ...bounds, release, version: version.join(' '), uid: parseUid(uid) };
    });
  });
}

/**
 * Yields the service's entries within the spans. It reads `count` at a time, and asks only for the sources that are
 * within a span, so it never pages through the lines of other releases or processes.
 */
function* scan(
  { journal, events }: LogSource,
  service: string,
  spans: Span[],
  { reverse, after, count }: { reverse: boolean; after: string | undefined; count: number },
): Generator<{ entry: JournalEntry; span: Span }> {
  const [near, far] = reverse ? (['to', 'from'] as const) : (['from', 'to'] as const);
  const precedes = (one: string | undefined, other: string | undefined): boolean =>
    one !== undefined && other !== undefined && (reverse ? isBefore(other, one) : isBefore(one, other));
  const units = [serviceUnit(service), checkUnit(service), readEvent(events, 'unit')].filter(Boolean);
  const users = [...new Set(spans.flatMap(({ uid }) => (uid === null ? [] : `_UID=${uid}`)))];
  const left = Map.groupBy(reverse ? spans.toReversed() : spans, ({ source }) => source);
  let position = after;
  /** The first span of a source that has not ended before `position`. */
  const spanOf = (source: string): Span | undefined => {
    const own = left.get(source) ?? [];
    while (precedes(own[0]?.[far], position)) own.shift();
    return own[0];
  };
  const hasBegun = (span: Span): boolean =>
    span[near] === undefined || (position !== undefined && !precedes(position, span[near]));

  for (;;) {
    const current = [...left.keys()].flatMap((source) => spanOf(source) ?? []);
    const sources = current.filter(hasBegun).map(({ source }) => source);
    const [nextStart] = current
      .flatMap((span) => (hasBegun(span) ? [] : (span[near] ?? [])))
      .sort((one, other) => (precedes(one, other) ? -1 : 1));
    const from = position;
    const { entries, cut } =
      sources.length === 0
        ? { entries: [], cut: false }
        : journal({ matches: matchesOf(service, sources, units, users), from, reverse, count });
    const fresh = entries.filter(
      ({ cursor }) => (from === undefined || precedes(from, cursor)) && !precedes(nextStart, cursor),
    );
    for (const entry of fresh) {
      position = entry.cursor;
      const span = spanOf(sourceOf(service, entry));
      if (span !== undefined && hasBegun(span) && isOwn(service, entry, units, span)) yield { entry, span };
    }
    if (fresh.length > 0 && (cut || entries.length === count)) continue;
    if (nextStart === undefined) return;
    position = nextStart;
  }
}

/**
 * The journal records no unit for a process that exits right after it writes. Its user still identifies it. Each run
 * has a unit of its own, so the lines of a job are found only by their identifier.
 */
function matchesOf(service: string, sources: string[], webUnits: string[], users: string[]): string[] {
  const units = sources.flatMap((source) =>
    source === web ? webUnits : isJob(source) ? [] : unitsOf(service, source),
  );
  const identifiers = sources
    .filter((source) => engineOf(source) === undefined)
    .flatMap((source) =>
      source !== web ? logIdentifier(service, source) : users.length === 0 ? [] : `ccs-${service}`,
    );
  const byUnit = units.map((unit) => `_SYSTEMD_UNIT=${unit}`);
  if (identifiers.length === 0) return byUnit;
  const byUser = [...identifiers.map((identifier) => `SYSLOG_IDENTIFIER=${identifier}`), ...users];
  return byUnit.length === 0 ? byUser : [...byUnit, '+', ...byUser];
}

function unitsOf(service: string, source: string): string[] {
  const engine = engineOf(source);
  if (engine !== undefined) return [`${unitOf(engine, service)}.service`];
  return [replicaUnit(service, source), ...(isSlot(source) ? [checkUnit(service, source)] : [])];
}

function sourceOf(service: string, { fields }: JournalEntry): string {
  const database = databaseSpans.find(({ source }) => unitsOf(service, source).includes(textOf(fields._SYSTEMD_UNIT)));
  if (database !== undefined) return database.source;
  const replica = /^claudecluster-(?:process|check)-(.+)@/.exec(textOf(fields._SYSTEMD_UNIT))?.[1];
  const [identifier, prefix] = [textOf(fields.SYSLOG_IDENTIFIER), logIdentifier(service, '')];
  return replica ?? (identifier.startsWith(prefix) ? identifier.slice(prefix.length) : web);
}

function isOwn(service: string, { fields }: JournalEntry, webUnits: string[], { source, uid }: Span): boolean {
  if (fields._SYSTEMD_UNIT === undefined) return fields._UID === String(uid);
  if (fields.CLAUDECLUSTER_MARK !== undefined) return false;
  const unit = textOf(fields._SYSTEMD_UNIT);
  const serviceOfRun = /^claudecluster-run-[0-9a-f]{16}@(.+)\.service$/.exec(unit)?.[1];
  if (source === rehearsalJob && unit.startsWith(`claudecluster-snapshot@${service}:`)) return true;
  return webUnits.includes(unit) || unitsOf(service, source).includes(unit) || serviceOfRun === service;
}
