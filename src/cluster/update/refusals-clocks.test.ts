import { expect, it } from 'vitest';
import type { NodeObservation } from './observation.ts';
import { noteClocks, refuseClock } from './refusals.ts';

const node = (minutes?: number) =>
  ({ nodeId: 'n1', ...(minutes === undefined ? {} : { clockAheadMs: minutes * 60_000 }) }) as NodeObservation;

it('preflight warns about clock skew, and refuses more than an hour because certificates would fail', () => {
  const countFindings = (minutes?: number) => [noteClocks([node(minutes)]).length, refuseClock(node(minutes)).length];
  expect([undefined, -5, 60, -180, 1_440].map(countFindings)).toEqual([
    [0, 0],
    [1, 0],
    [1, 0],
    [0, 1],
    [0, 1],
  ]);
  expect(refuseClock(node(-185))).toMatchObject([
    { code: 'clock', nodeId: 'n1', seen: 'its clock is 3 h 5 min behind the other nodes' },
  ]);
});
