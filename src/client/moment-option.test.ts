import { expect, test } from 'vitest';
import { parseWhen } from './moment-option.ts';

const parse = (text: string) => parseWhen(text, '2027-01-09T05:00:00.000Z', 'America/New_York');

test.each([
  '2027-01-08 14:06',
  '2027-01-08T14:06:00Z',
  '2027-01-08 14:06Z',
  '2027-1-8 14:06 (UTC)',
  '20270108T140600Z',
  ' “2027‑01‑08\u00a014:06” \n',
  '2027-01-08 15:06:00+01',
  '2027-01-08 19:36:00+0530',
  '2027-01-08 09:06:00 -05:00',
  '2027-01-08 15:06 UTC+1',
  '2027-01-09 00:06 GMT+10',
  '2027-01-08 15:06:00 +0100 CET',
  '2027-01-08T15:06:00+01:00[Europe/Berlin]',
  '2027-01-08 15:06 Europe/Berlin',
  '2027-01-08 09:06 local',
  'Fri 2027-01-08 15:06:00 CET',
  '2027/01/08 14:06:00',
  '08.01.2027, 14:06',
  '[08/Jan/2027:15:06:00 +0100]',
  'Fri, 08 Jan 2027 14:06:00 GMT',
  'Fri Jan  8 14:06:00 UTC 2027',
  'Fri Jan 8 15:06:00 2027 +0100',
  'Fri Jan 08 2027 15:06:00 GMT+0100 (Central European Standard Time)',
  'Jan. 8, 2027, 2:06 p.m.',
  'January 8th, 2027 at 6:06\u202fAM PST',
  'Jan 08 14:06:00',
  '@1799417160',
  '1799417160000',
])('--at %j is 2027-01-08 14:06 UTC', (text) => {
  expect(parse(text)).toEqual({ kind: 'time', at: '2027-01-08T14:06:00.000Z' });
});

test.each([
  ['2027-01-08 14:06:07.123999+00', '2027-01-08T14:06:07.123Z'],
  ['2027-01-08 14:06:07,5', '2027-01-08T14:06:07.500Z'],
  ['2027-01-08 12:06 am', '2027-01-08T00:06:00.000Z'],
  ['Dec 31 23:59:00', '2026-12-31T23:59:00.000Z'],
])('--at %j is %s', (text, at) => {
  expect(parse(text)).toEqual({ kind: 'time', at });
});

test.each([
  ['2h', 7_200],
  ['-2h', 7_200],
  ['1h30m', 5_400],
  ['1.5 hours ago', 5_400],
  ['an hour ago', 3_600],
  ['5 min ago', 300],
  ['2m 05s', 125],
  ['3d', 259_200],
])('--at %j is %i seconds ago', (text, seconds) => {
  expect(parse(text)).toEqual({ kind: 'age', ageMs: seconds * 1000 });
});

test.each([
  ['2027-01-08', 'has no time of day'],
  ['8 Jan 2027', 'has no time of day'],
  ['yesterday', 'has no time of day'],
  ['14:06', 'has no date'],
  ['yesterday 14:06', 'has no date'],
  ['01/08/2027 14:06', 'which number is the month'],
  ['2027-02-30 14:06', 'a date that does not exist'],
  ['2027-00-08 14:06', 'a date that does not exist'],
  ['2027-01-08 24:06', 'a time of day that does not exist'],
  ['2027-01-08 14:06 pm', 'a time of day that does not exist'],
  ['2027-01-08 14:06 IST', 'ambiguous time zone "IST"'],
  ['2027-01-08 14:06 Europe/Berlni', 'time zone "Europe/Berlni"'],
  ['2027-01-08 14:06 +99:00', 'time zone'],
  ['2026-10-25 02:30 Europe/Berlin', 'the clocks of Europe/Berlin change'],
  ['90', 'without a unit'],
  ['2M', 'unknown unit "M"'],
  ['99999999999999999999d', 'ten years'],
  ['*/15 * * * *', 'is a schedule'],
  ['4f1c09ab', 'unknown unit'],
  ['', 'has no date'],
  ['before lunch', 'neither a date with a time nor an age'],
])('--at %j is refused, because it %s', (text, cause) => {
  expect(() => parse(text)).toThrow(cause);
});
