import { expect, it } from 'vitest';
import { clockSkews, reportedClock } from './clock-skew.ts';
import type { NodeRecord } from './records.ts';

const hour = 3_600_000;
const voter = (nodeId: string): NodeRecord => ({ nodeId, role: 'voter', heartbeatMs: 1_000 }) as NodeRecord;
const worker = (nodeId: string, via: string, clockAheadMs?: number): NodeRecord =>
  ({ ...voter(nodeId), role: 'worker', via, clockAheadMs }) as NodeRecord;
const three = ['n1', 'n2', 'n3'].map(voter);

it.each<[what: string, records: NodeRecord[], seen: Record<string, number>, apart: Record<string, number>]>([
  ['a voter that is behind', three, { n1: -3 * hour, n2: 0, n3: -900 }, { n1: -3 * hour + 900 }],
  ['the observer, when it is the wrong one', three, { n1: 0, n2: hour, n3: hour }, { n1: -hour }],
  ['no node within the tolerance', three, { n1: -61_000, n2: 0, n3: 0 }, {}],
  ['the one that is behind, of two', three.slice(1), { n2: 0, n3: -hour }, { n3: -hour }],
  ['no node if none sends its time', three, {}, {}],
  ['a worker, through its voter', [...three, worker('w1', 'n2', hour)], { n1: 0, n2: 0, n3: 0 }, { w1: hour }],
  ['the voter and not its worker', [...three, worker('w1', 'n2')], { n1: 0, n2: hour, n3: 0 }, { n2: hour }],
])('clock skew is reported for %s', (_, records, seen, expectedSkews) => {
  expect(Object.fromEntries(clockSkews(records, new Map(Object.entries(seen))))).toEqual(expectedSkews);
});

it('a worker reports clock skew in whole minutes and omits small differences', () => {
  expect([59_000, undefined, 125_000, -hour - 7].map(reportedClock)).toEqual([
    {},
    {},
    { clockAheadMs: 120_000 },
    { clockAheadMs: -hour },
  ]);
});
