import { expect, it } from 'vitest';
import type { CatchUp } from '../quorum/verdict.ts';
import { decideSoak, type SoakDecision, type SoakFacts } from './plan-soak.ts';

const soaked: SoakFacts = {
  hasCommitted: false,
  process: 'same',
  isAsWanted: true,
  isStarting: false,
  mayBeHostsFault: false,
  catchUp: { kind: 'done' },
  hasUnansweredCheck: false,
  hasUndecidedRequests: false,
  portsOfTwin: [],
  healthyForMs: 10_000,
  unwellForMs: 0,
  soakMs: 10_000,
  forMs: 10_000,
  limitMs: 40_000,
  isCommitOverdue: false,
};
const behind: CatchUp = { kind: 'behind', wait: { kind: 'clean' } };
const unwell = { isAsWanted: false };
const overdue = { forMs: 40_000 };

it.each<[string, Partial<SoakFacts>, SoakDecision['kind']]>([
  ['has been healthy for `soak`', {}, 'commit'],
  ['has been healthy for less', { healthyForMs: 9_999 }, 'await-soak'],
  ['has been healthy for less at the limit', { healthyForMs: 9_999, ...overdue }, 'timed-out'],
  ['has committed already', { hasCommitted: true, process: 'ended', ...unwell }, 'commit'],
  ['lacks a port that its twin holds', { portsOfTwin: [9000] }, 'shares-port'],
  ['may still open a port', { portsOfTwin: [9000], healthyForMs: 9_999 }, 'await-soak'],
  ['ignores the commit', { isCommitOverdue: true }, 'commit-ignored'],
  ['has an unanswered check', { hasUnansweredCheck: true }, 'await-check'],
  ['has an unanswered check at the limit', { hasUnansweredCheck: true, ...overdue }, 'timed-out'],
  ['has open requests', { hasUndecidedRequests: true }, 'await-requests'],
  ['has open requests at the limit', { hasUndecidedRequests: true, ...overdue }, 'commit'],
  ['is behind the other members', { catchUp: behind }, 'await-catch-up'],
  ['did not catch up', { catchUp: { kind: 'failed', why: 'too slow' } }, 'not-caught-up'],
  ['is behind, and unhealthy', { catchUp: behind, ...unwell }, 'unstable'],
  ['is healthy after a manual restart', { process: 'replaced', ...overdue }, 'begin-again'],
  ['is healthy after a crash', { process: 'ended' }, 'unstable'],
  ['is checked anew', { isStarting: true, ...unwell }, 'await-recovery'],
  ['starts after a manual restart', { process: 'replaced', isStarting: true, ...unwell }, 'await-recovery'],
  ['starts after a crash', { process: 'ended', isStarting: true, ...unwell }, 'unstable'],
  ['still starts at the limit', { isStarting: true, ...unwell, ...overdue }, 'timed-out'],
  ['has just reported a fault of its own', { mayBeHostsFault: true, unwellForMs: 1_999, ...unwell }, 'await-recovery'],
  ['keeps a fault of its own', { mayBeHostsFault: true, unwellForMs: 2_000, ...unwell }, 'unstable'],
])('the soak of a host that %s', (_, facts, kind) => {
  expect(decideSoak({ ...soaked, ...facts }).kind).toBe(kind);
});
