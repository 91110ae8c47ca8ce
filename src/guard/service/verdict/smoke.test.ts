import { expect, it, vi } from 'vitest';
import type { ServiceGuardDeps } from '../ports.ts';
import { readSmokeState } from './smoke.ts';

vi.mock('../../trial/trial-view.ts', () => ({ openTrial: () => ({ updateId: 'd1' }) }));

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
