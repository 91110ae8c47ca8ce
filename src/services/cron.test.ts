import { describe, expect, it } from 'vitest';
import { cronProblem, dueTimes, longestGapMs, timeZoneProblem } from './cron.ts';

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;

function timesAfter(from: string, count: number, at: string, timeZone?: string): string[] {
  const next = dueTimes({ at, ...(timeZone && { timeZone }) });
  let ms = Date.parse(from);
  return Array.from({ length: count }, () => {
    ms = next(ms);
    return new Date(ms).toISOString().slice(0, 16);
  });
}

describe('a cron expression', () => {
  it.each(['* * * * *', '*/5 9-17 * * MON-FRI', '0 0 29 2 *', '0 3 L * *', '@daily', '@hourly'])('may be %s', (at) => {
    expect(cronProblem(at)).toBeNull();
  });

  it.each(['', '* * * *', '* * * * * *', '@reboot', 'daily', '2030-01-01T00:00:00', '*/0 * * * *'])(
    'is not "%s"',
    (at) => {
      expect(cronProblem(at)).toContain('five cron fields');
    },
  );

  it('is refused with the field that is wrong', () => {
    expect(cronProblem('0 24 * * *')).toContain('the hour cannot be "24"');
  });

  it.each([
    ['0 3 */1 * 1', '0 3 * * 1', '0 3 1-31/1 * 1'],
    ['0 3 */2 * MON', '0 3 */2 * +MON', '0 3 1-31/2 * MON'],
    ['0 3 13 * */2', '0 3 13 * +*/2', '0 3 13 * 0-6/2'],
  ])('is not "%s", which cron reads differently, and a stored one keeps its times', (at, both, either) => {
    expect(cronProblem(at)).toContain(`"${both}" if day and weekday must both match, as in cron, or "${either}"`);
    expect([both, either].map(cronProblem)).toEqual([null, null]);
    expect(timesAfter('2027-03-01', 40, at)).toEqual(timesAfter('2027-03-01', 40, either));
  });

  it('needs both the day and a weekday with a plus', () => {
    expect(timesAfter('2027-03-01', 2, '0 3 */2 * +MON')).toEqual(['2027-03-01T03:00', '2027-03-15T03:00']);
    expect(timesAfter('2027-03-01', 2, '0 3 13 * +*/2')).toEqual(['2027-03-13T03:00', '2027-04-13T03:00']);
  });

  it.each(['0 3 */2 * *', '0 3 * * */2', '0 3 */1 * */1'])('may be %s, which cron reads alike', (at) => {
    expect(cronProblem(at)).toBeNull();
  });

  it('is refused if it is never due', () => {
    expect(cronProblem('0 0 30 2 *')).toContain('a day that exists');
  });

  it('is in UTC without a zone, and is due after the instant, not at it', () => {
    expect(timesAfter('2027-03-27T03:00Z', 2, '0 3 * * *')).toEqual(['2027-03-28T03:00', '2027-03-29T03:00']);
    expect(timesAfter('2027-03-27T02:59:59.999Z', 1, '0 3 * * *')).toEqual(['2027-03-27T03:00']);
  });
});

describe('a time zone', () => {
  it('is an IANA name', () => {
    expect(['Europe/Berlin', 'UTC'].map(timeZoneProblem)).toEqual([null, null]);
    for (const zone of ['', 'Europe/Berlim', '+01:00']) expect(timeZoneProblem(zone)).toContain('IANA');
  });
});

describe('a change of daylight saving time', () => {
  it('moves a job of the skipped hour to its end, and runs one of the repeated hour the first time', () => {
    expect(timesAfter('2027-03-27T12:00Z', 2, '30 2 * * *', 'Europe/Berlin')).toEqual([
      '2027-03-28T01:00',
      '2027-03-29T00:30',
    ]);
    expect(timesAfter('2027-10-30T12:00Z', 2, '30 2 * * *', 'Europe/Berlin')).toEqual([
      '2027-10-31T00:30',
      '2027-11-01T01:30',
    ]);
  });

  // Lord Howe changes by half an hour and Troll by two. Santiago, Havana and Nuuk change at midnight.
  const changes = [
    ['Europe/Berlin', '2025-03-30T01:00Z', '2025-10-26T01:00Z', ['0 2', '30 2', '0 3', '30 2,14']],
    ['America/New_York', '2025-03-09T07:00Z', '2025-11-02T06:00Z', ['30 1', '0 2', '59 2']],
    ['Australia/Lord_Howe', '2025-10-04T15:30Z', '2025-04-05T15:00Z', ['30 1', '45 1', '0 2', '15 2']],
    ['Antarctica/Troll', '2025-03-30T01:00Z', '2025-10-26T01:00Z', ['30 1', '30 2']],
    ['America/Santiago', '2025-09-07T04:00Z', '2025-04-06T03:00Z', ['0 0', '30 0', '30 23', '0 */24']],
    ['America/Havana', '2025-03-09T05:00Z', '2025-11-02T05:00Z', ['0 0', '30 0']],
    ['America/Nuuk', '2025-03-30T01:00Z', '2025-10-26T01:00Z', ['0 23', '30 23', '0 0']],
  ] as const;

  it.each(changes)('in %s neither skips nor doubles a daily job, from any instant', (timeZone, ...rest) => {
    const [spring, autumn, times] = rest;
    for (const changeMs of [spring, autumn].map(Date.parse)) {
      for (const time of times) {
        const next = dueTimes({ at: `${time} * * *`, timeZone });
        const due = [next(changeMs - 40 * hourMs)];
        while (due.length < 8) due.push(next(due.at(-1) as number));
        const intervalMs = (time.includes(',') ? 12 : 24) * hourMs;
        for (const [at, ms] of due.slice(1).entries())
          expect(Math.abs(ms - (due[at] as number) - intervalMs), time).toBeLessThanOrEqual(2 * hourMs);
        for (let ms = changeMs - 2 * hourMs; ms <= changeMs + 2 * hourMs; ms += 5 * minuteMs)
          expect(next(ms), `${time} after ${new Date(ms).toISOString()}`).toBe(due.find((one) => one > ms));
      }
    }
  });

  it.each(changes)('in %s does not interrupt a job that is due every minute', (timeZone, spring, autumn) => {
    const next = dueTimes({ at: '* * * * *', timeZone });
    for (const changeMs of [spring, autumn].map(Date.parse)) {
      for (let ms = changeMs - 2 * hourMs; ms <= changeMs + 2 * hourMs; ms += minuteMs)
        expect(next(ms + 1_500)).toBe(ms + minuteMs);
    }
  });
});

it.each([
  ['* * * * *', 1 / 60],
  ['@hourly', 1],
  ['17 3 * * *', 24],
  ['0 1,22 * * *', 21],
  ['0 9-17 * * 1-5', 64],
  ['@monthly', 31 * 24],
  ['0 0 29 2 *', 1461 * 24],
])('the longest gap of "%s" is %d hours', (at, hours) => {
  expect(longestGapMs(at, Date.parse('2027-02-03T12:30:00Z'))).toBe(hours * hourMs);
});
