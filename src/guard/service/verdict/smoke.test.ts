import { expect, it, vi } from 'vitest';
import type { ServiceGuardDeps } from '../ports.ts';
import { readSmokeState, withholdVisitors } from './smoke.ts';

vi.mock('../../trial/trial-view.ts', () => ({
  openTrial: (base: string) => (base === 'ended' ? null : { updateId: 'd1' }),
}));
vi.mock('../files.ts', async (original) => ({
  ...(await original()),
  specOf: (base: string) => ({ port: 3000, ...(base === 'quorum' && { quorum: {} }) }),
}));

const check = { incarnation: '', release: 'a'.repeat(64), healthy: false, seen: '', portTaken: false };

it.each([
  ['a daemon that follows the test', { state: 'due' }, { agoMs: 9_000 }, 'due'],
  ['a daemon that is away', { state: 'due' }, { agoMs: 11_000 }, null],
  [
    'a daemon that is away before it has asked for private files',
    { state: 'due', mayLeak: true },
    { agoMs: 60_000 },
    'due',
  ],
  ['a failed page and no proxy', { state: 'failed' }, { proxy: undefined }, null],
  ['a served private file and no proxy', { state: 'failed', mayLeak: true }, { proxy: undefined }, 'failed'],
])('the state of a smoke test with %s', (_, smoke, differences, state) => {
  const { agoMs, proxy } = { agoMs: 0, proxy: {}, ...differences };
  const note = { ...check, bootId: 'b', atMs: 0, watchingSinceMs: 0, smoke: { updateId: 'd1', ...smoke } };
  const unit = { proxy, readNote: () => JSON.stringify(note) };
  const deps = { base: '', bootId: 'b', clock: { nowMs: () => agoMs }, unit };
  expect(readSmokeState(deps as unknown as ServiceGuardDeps)).toBe(state);
});

it.each([
  ['before the search for private files', '', { mayLeak: true }, 'before-start', [[3000]]],
  ['after a search without a finding', '', {}, 'on-trial', [[null]]],
  ['with the note of another deployment', '', { mayLeak: true, updateId: 'd0' }, 'before-start', [[null]]],
  ['for the member of a quorum', 'quorum', { mayLeak: true }, 'before-start', [[null]]],
  ['after a rollback, while the failed process may run', 'ended', { mayLeak: true }, 'on-trial', []],
  ['at the start after a rollback', 'ended', { mayLeak: true }, 'before-start', [[null]]],
] as const)('the port that the firewall withholds %s', (_, base, smoke, moment, calls) => {
  const note = {
    ...check,
    bootId: 'b',
    atMs: 0,
    watchingSinceMs: 0,
    smoke: { updateId: 'd1', state: 'due', ...smoke },
  };
  const unit = { withhold: vi.fn(), readNote: () => JSON.stringify(note) };
  withholdVisitors({ base, unit } as unknown as ServiceGuardDeps, moment);
  expect(unit.withhold.mock.calls).toEqual(calls);
});
