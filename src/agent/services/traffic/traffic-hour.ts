/** The last hour of one service's requests on this host, as a list of short periods. All times are monotonic. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { z } from 'zod';
import { orElse } from '../../../base/files.ts';
import { parseOrNull } from '../../../base/parse-as.ts';
import { sumBy } from '../../../base/sum.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Counts, Outcomes } from '../../../ports/traffic.ts';
import { addTo, noCounts } from '../../../services/counts.ts';
import { outcomesFrom, tallyOf } from '../../../services/errors.ts';
import { count, hashOrNone } from '../../../services/messages/fields.ts';
import { tally } from '../../../services/messages/reports.ts';
import { minuteMs, minutesKept } from '../../../services/messages/traffic.ts';

export const hourMs = minutesKept * minuteMs;
/** Samples are joined into periods of at most this length, which bounds the memory however often they are taken. */
const periodMs = 20_000;

/** Stands for the proxy, which answers while no instance is there. Its periods also mark the time that was observed. */
export const noRelease = '';

/** `waiting` is the most in any sample. A period that release 0.5.0 has saved lacks it, and knows only 5xx. */
export interface Period extends Counts, Outcomes {
  release: string;
  fromMs: number;
  toMs: number;
}

export const isEmpty = ({
  requests,
  failures,
  responses,
  cut = 0,
  abandoned = 0,
  waiting = 0,
}: Counts & Outcomes): boolean => requests + failures + responses.length + cut + abandoned + waiting === 0;

export function addPeriod(hour: Period[], next: Period): void {
  const last = hour.findLast(({ release }) => release === next.release);
  const staysIdle = last?.toMs === next.fromMs && isEmpty(last) && isEmpty(next);
  const followsGap = next.release === noRelease && last?.toMs !== next.fromMs;
  if (followsGap || last?.waiting === undefined || !(staysIdle || next.toMs - last.fromMs <= periodMs))
    return void hour.push(next);
  const sum = outcomesFrom((name) => (last[name] ?? 0) + (next[name] ?? 0), Math.max(last.waiting, next.waiting ?? 0));
  Object.assign(addTo(last, next), sum, { toMs: next.toMs });
}

const partOf = (period: Period, fromMs: number, toMs: number): number =>
  (Math.min(toMs, period.toMs) - Math.max(fromMs, period.fromMs)) / (period.toMs - period.fromMs);

/** A period that lies partly in the range counts in proportion. Returns null if none touches it. */
export function sumOf(hour: Period[], fromMs: number, toMs: number, release?: string): Counts | null {
  let sum: Counts | null = null;
  for (const period of hour) {
    const part = partOf(period, fromMs, toMs);
    if (part > 0 && (release ?? period.release) === period.release) sum = addTo(sum ?? noCounts(), period, part);
  }
  if (sum === null) return null;
  const requests = Math.round(sum.requests);
  return { requests, failures: Math.min(requests, Math.round(sum.failures)), responses: sum.responses.map(Math.round) };
}

/** The time between the periods of the last hour, in which nothing counted the requests, ms. */
export function uncountedMsOf(hour: Period[], nowMs: number): number {
  const observed = hour.filter(({ release }) => release === noRelease);
  const gapsMs = observed.map(({ fromMs }, at) => fromMs - Math.max(observed[at - 1]?.toMs ?? fromMs, nowMs - hourMs));
  return Math.round(sumBy(gapsMs, (gapMs) => Math.max(gapMs, 0)));
}

/** Like `sumOf`. The periods that know all outcomes stand in for those that know only 5xx. */
export function outcomesOf(hour: Period[], fromMs: number, toMs: number, release: string): Outcomes {
  const { requests, failures } = sumOf(hour, fromMs, toMs, release) ?? noCounts();
  const known = hour.filter(
    (one) => one.release === release && one.waiting !== undefined && partOf(one, fromMs, toMs) > 0,
  );
  const sum = outcomesFrom((name) => sumBy(known, (one) => partOf(one, fromMs, toMs) * (one[name] ?? 0)));
  if (sum.requests === 0 && requests > 0) return { requests, failures };
  const scale = requests === 0 ? 1 : requests / sum.requests;
  const peak = Math.max(0, ...known.map(({ waiting = 0 }) => waiting));
  return tallyOf({ ...outcomesFrom((name) => scale * (sum[name] ?? 0), peak), requests, failures });
}

const periodSchema = tally.extend({
  responses: z.array(count),
  release: hashOrNone,
  fromMs: z.number(),
  toMs: z.number(),
});
const savedSchema = z.object({
  /** The wall clock minus the monotonic one, which starts again with each boot. */
  offsetMs: z.number(),
  hours: z.array(z.tuple([z.string(), z.array(periodSchema)])),
});

const offsetOf = (clock: Clock): number => Date.parse(clock.wallIso()) - clock.nowMs();

/** The file may be lost, so it is not synced. Throws errno errors. */
export function saveHours(file: string, clock: Clock, hours: [string, Period[]][]): void {
  writeFileSync(`${file}.new`, JSON.stringify({ offsetMs: offsetOf(clock), hours }), { mode: 0o600 });
  renameSync(`${file}.new`, file);
}

/** A missing or damaged file has no periods. Neither has the future, if the wall clock was set back. */
export function loadHours(file: string, clock: Clock): Map<string, Period[]> {
  const saved = orElse(() => parseOrNull(readFileSync(file, 'utf8'), savedSchema), null);
  const shiftMs = (saved?.offsetMs ?? 0) - offsetOf(clock);
  const shift = (one: Period): Period => ({ ...one, fromMs: one.fromMs + shiftMs, toMs: one.toMs + shiftMs });
  return new Map(
    saved?.hours.map(([name, hour]) => [name, hour.map(shift).filter(({ toMs }) => toMs <= clock.nowMs())]),
  );
}
