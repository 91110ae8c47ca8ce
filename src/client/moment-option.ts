/** Reads the value of `--at`, `--since` or `--until`, as people type it or paste it from a log. Pure. */
import { ClusterError } from '../errors.ts';
import type { When } from '../ports/moments.ts';
import { ageMsMax } from '../services/rounds/sources-format.ts';

const unitsMs: [RegExp, number][] = [
  [/^(s|secs?|seconds?)$/i, 1_000],
  // A capital M may mean months.
  [/^(m|[Mm]ins?|[Mm]inutes?)$/, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 604_800_000],
];

/** The abbreviations that have one meaning. CST, IST and BST each have several. */
const zoneOffsets: Record<string, string> = {
  ...{ Z: '+00:00', UTC: '+00:00', GMT: '+00:00', WET: '+00:00', WEST: '+01:00', CET: '+01:00', CEST: '+02:00' },
  ...{ EET: '+02:00', EEST: '+03:00', JST: '+09:00', KST: '+09:00', AEST: '+10:00', AEDT: '+11:00' },
  ...{ EST: '-05:00', EDT: '-04:00', MST: '-07:00', MDT: '-06:00', PST: '-08:00', PDT: '-07:00' },
};

const months = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'];
const monthName = `(?<month>(?:${months.join('|')})[a-z]*)\\.?`;
const dayNumber = '(?<day>\\d{1,2})(?:st|nd|rd|th|\\.)?';
const datePatterns = [
  '(?<year>\\d{4})[-/.](?<month>\\d{1,2})[-/.](?<day>\\d{1,2})',
  '(?<day>\\d{1,2})\\.(?<month>\\d{1,2})\\.(?<year>\\d{4})',
  `${dayNumber}[ /-]${monthName}(?:[ /-](?<year>\\d{4}))?`,
  `${monthName} ${dayNumber}(?: (?<year>\\d{4}))?`,
].map((pattern) => new RegExp(`^${pattern}$`, 'i'));

const timePattern =
  /^(?<date>.*?)(?:^|[ _]|(?<=\d)T|(?<=\/\d{4}):)(?<hour>\d{1,2}):(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d+))?)?(?: ?(?<half>[ap])\.?m\b\.?)?(?<rest>.*)$/i;

const example = "'2027-01-08 14:06'";

class Unreadable extends Error {
  readonly next: string;

  constructor(cause: string, next = `write a date with a time, such as ${example}, or an age, such as 2h`) {
    super(cause);
    this.next = next;
  }
}

/** Removes what an editor, a chat or a log has put around and into a time. */
const tidy = (text: string): string =>
  text
    .normalize('NFKC')
    .replace(/[\u2010-\u2015\u2212]/g, '-')
    .replace(/\p{Cf}|["'`\u2018-\u201f]/gu, '')
    .replace(/\s+/g, ' ')
    .trim()
    .replace(/^\[(.*)\]$/, '$1');

/** Returns null if the text is no age. */
function readAge(text: string): number | null {
  const bare = text.replace(/^-| ago$/gi, '').replace(/^an? /i, '1 ');
  if (!/^(\d+(\.\d+)? ?[a-z]+ ?)+$/i.test(bare)) return null;
  let ageMs = 0;
  for (const [, count, unit = ''] of bare.matchAll(/([\d.]+) ?([a-z]+)/gi)) {
    const unitMs = unitsMs.find(([names]) => names.test(unit))?.[1];
    if (unitMs === undefined)
      throw new Unreadable(`has the unknown unit "${unit}"`, 'use s, m, h, d or w, as in 90m or 1h30m');
    ageMs += Number(count) * unitMs;
  }
  if (ageMs > ageMsMax) throw new Unreadable('is more than ten years ago');
  return Math.round(ageMs);
}

/** Returns an offset, or the name of a zone. */
function readZone(text: string, localZone: string): string {
  if (text === '') return 'UTC';
  if (text.toLowerCase() === 'local') return localZone;
  // An offset is exact, so a name after it adds nothing.
  const offset = /^(?:UTC|GMT)? ?([+-])(\d{1,2}?):?(\d\d)?(?:$|[ [])/i.exec(text.replace(/([+-]\d\d)$/, '$1:00'));
  if (offset) return `${offset[1]}${offset[2]?.padStart(2, '0')}:${offset[3] ?? '00'}`;
  const name = text.replace(/^[[(](.*)[\])]$/, '$1');
  const zone = zoneOffsets[name.toUpperCase()] ?? (name.includes('/') ? name : undefined);
  if (zone !== undefined) return zone;
  throw unknownZone(name);
}

const unknownZone = (name: string): Unreadable =>
  new Unreadable(
    `has the unknown or ambiguous time zone "${name}"`,
    'write an offset such as +01:00, a name such as Europe/Berlin, or the word local',
  );

/** A date without a year is the latest one that has begun somewhere. */
function readDate(text: string, nowMs: number): Temporal.PlainDate {
  const bare = text
    .replace(/,| at$/gi, '')
    .replace(/^(mon|tue|wed|thu|fri|sat|sun)[a-z]*\.? /i, '')
    .trim();
  if (/^(today|yesterday)?$/i.test(bare)) throw new Unreadable('has no date');
  if (/^\d{1,2}[/-]\d{1,2}[/-]\d{2,4}$/.test(bare))
    throw new Unreadable('does not say which number is the month', `write the year first, as in ${example}`);
  const found = datePatterns.map((pattern) => pattern.exec(bare)?.groups).find(Boolean);
  if (found === undefined) throw new Unreadable('is neither a date with a time nor an age');
  const { year, month = '', day } = found;
  const tomorrow = Temporal.Instant.fromEpochMilliseconds(nowMs + 86_400_000).toZonedDateTimeISO('UTC');
  const fields = { month: Number(month) || months.indexOf(month.slice(0, 3).toLowerCase()) + 1, day: Number(day) };
  const isToCome = (fields.month - tomorrow.month || fields.day - tomorrow.day) > 0;
  try {
    const inYear = year === undefined ? tomorrow.year - Number(isToCome) : Number(year);
    return Temporal.PlainDate.from({ year: inYear, ...fields }, { overflow: 'reject' });
  } catch {
    throw new Unreadable('has a date that does not exist', `write year, month and day, as in ${example}`);
  }
}

function readTime({ hour, minute, second = '0', fraction = '', half }: Record<string, string | undefined>) {
  const hours = half ? (Number(hour) % 12) + (half.toLowerCase() === 'p' ? 12 : 0) : Number(hour);
  if (Number(hour) > (half ? 12 : 23) || Number(minute) > 59 || Number(second) > 59)
    throw new Unreadable('has a time of day that does not exist');
  return new Temporal.PlainTime(hours, Number(minute), Number(second), Number(fraction.padEnd(3, '0').slice(0, 3)));
}

function inZone(time: Temporal.PlainDateTime, zone: string): number {
  let earlier: Temporal.ZonedDateTime;
  try {
    earlier = time.toZonedDateTime(zone, { disambiguation: 'earlier' });
  } catch {
    throw unknownZone(zone);
  }
  const later = time.toZonedDateTime(zone, { disambiguation: 'later' });
  if (earlier.equals(later)) return earlier.epochMilliseconds;
  const next = `write its offset instead: ${earlier.offset} or ${later.offset}`;
  throw new Unreadable(`is in the hour in which the clocks of ${zone} change`, next);
}

/** Returns milliseconds since 1970. */
function readInstant(text: string, nowMs: number, localZone: string, option: string): number {
  if (/^@?\d{10}(\.\d+)?$/.test(text)) return Math.floor(Number(text.replace('@', '')) * 1000);
  if (/^\d{13}$/.test(text)) return Number(text);
  if (/^-?\d+(\.\d+)?$/.test(text)) throw new Unreadable('is a number without a unit');
  if (/^([\d*,/-]+ ){2}(\S+ ){2}\S+$/.test(text) && !text.includes(':'))
    throw new Unreadable('is a schedule, which only `snapshots setup` takes');
  const expanded = text.replace(/^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)/, '$1-$2-$3T$4:$5:$6');
  const found = timePattern.exec(expanded)?.groups;
  if (found === undefined) {
    if (!/^(today|yesterday)$/i.test(text)) readDate(text, nowMs);
    throw new Unreadable('has no time of day', `put date and time in one pair of quotes, as in ${option} ${example}`);
  }
  // `date` and git print the year after the time.
  const words = (found.rest ?? '').trim().split(' ');
  const year = words.find((word) => /^\d{4}$/.test(word)) ?? '';
  const zone = words.filter((word) => word !== year).join(' ');
  const date = readDate(`${found.date} ${year}`.trim(), nowMs);
  return inZone(date.toPlainDateTime(readTime(found)), readZone(zone, localZone));
}

/**
 * An age stays one, because the cluster's clock decides. Throws ClusterError 'usage', which names the cause.
 * @param now ISO 8601. It only gives the year to a date without one
 */
export function parseWhen(
  given: string,
  now: string,
  localZone: string = Temporal.Now.timeZoneId(),
  option = '--at',
): When {
  const text = tidy(given);
  try {
    if (/^(latest|now)$/i.test(text)) return { kind: 'latest' };
    const ageMs = /^\d{8}T|^\d+ ?[a-z]+ \d{4}/i.test(text) ? null : readAge(text);
    if (ageMs !== null) return { kind: 'age', ageMs };
    return { kind: 'time', at: new Date(readInstant(text, Date.parse(now), localZone, option)).toISOString() };
  } catch (thrown) {
    if (!(thrown instanceof Unreadable)) throw thrown;
    throw new ClusterError('usage', `the value of ${option} ${thrown.message}`, { seen: given, next: thrown.next });
  }
}

/** Throws like `parseWhen`. */
export function parsePeriod(
  { since, until }: { since?: string | undefined; until?: string | undefined },
  now: string,
): { since?: When; until?: When } {
  return {
    ...(since !== undefined && { since: parseWhen(since, now, undefined, '--since') }),
    ...(until !== undefined && { until: parseWhen(until, now, undefined, '--until') }),
  };
}
