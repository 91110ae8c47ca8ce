import { expect, it } from 'vitest';
import { planVersion } from './postgres-version.ts';

type Given = { saved?: number; current?: number; asked?: number; has: number[] };

const plan = ({ saved, current, asked, has }: Given) =>
  planVersion({ nodeId: 'h1', saved, asked, postgresMajors: has, ...(current && { currentMajor: current }) });

it.each<[string, Given, number, string]>([
  ['keeps the version beside a newer one', { saved: 15, current: 15, has: [15, 17] }, 15, 'current'],
  ["gives a new service the snapshot's version", { saved: 15, has: [15, 17] }, 15, 'saved'],
  ['does not take an upgraded service back', { saved: 15, current: 17, has: [15, 17, 18] }, 17, 'current'],
  ['upgrades no further than a newer snapshot needs', { saved: 17, current: 15, has: [15, 17, 18] }, 17, 'saved'],
  ['upgrades if the old version is gone', { saved: 15, current: 15, has: [16, 17] }, 17, 'newest'],
  ['upgrades on request', { saved: 15, current: 15, asked: 17, has: [15, 17, 18] }, 17, 'asked'],
  ['goes back on request', { saved: 15, current: 17, asked: 15, has: [15, 17] }, 15, 'asked'],
])('a restore of PostgreSQL %s', (_, given, major, why) => {
  expect(plan(given)).toMatchObject({ postgres: { major, why }, refusals: [] });
});

it.each<[Given, string]>([
  [{ saved: 17, current: 15, has: [15] }, 'install postgresql-17 or newer'],
  [{ saved: 15, asked: 18, has: [15, 17] }, 'install postgresql-18'],
  [{ saved: 17, asked: 15, has: [15, 17] }, 'from before the upgrade'],
  [{ asked: 17, has: [17] }, 'leave out --postgres'],
])('the plan of a restore refuses the versions %j', (given, next) => {
  expect(plan(given)).toEqual({ refusals: [expect.objectContaining({ next: expect.stringContaining(next) })] });
});

it('the plan of a restore names no version before PostgreSQL is installed', () => {
  expect(plan({ saved: 15, has: [] })).toEqual({ refusals: [] });
});
