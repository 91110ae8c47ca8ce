import { expect, it } from 'vitest';
import type { CheckNote } from '../../../services/service-host.ts';
import { noFacts } from '../instance.ts';
import { findExternalCause, type TrialFacts } from './external-cause.ts';

const trial: Omit<TrialFacts, 'note'> = {
  cause: 'unhealthy',
  nowMs: 20_000,
  healthTimeoutMs: 60_000,
  startedAtMs: 1_000,
  port: 3000,
  crashes: 0,
  modified: false,
  portWasTaken: false,
  rebooted: false,
  stoppedManually: false,
  facts: noFacts,
  logTail: [],
};

it.each<[string, Partial<CheckNote>, string | undefined]>([
  ['saw it too', { atMs: 14_000, turnedUnhealthy: true }, undefined],
  ['was checking', { atMs: 19_500 }, undefined],
  ['had left', { atMs: 14_000 }, 'daemon-away'],
])('the excuse of a trial that turns unhealthy, if the daemon %s', (_, fields, code) => {
  const note = { watchingSinceMs: 0, healthy: !fields.turnedUnhealthy, ...fields } as CheckNote;
  expect(findExternalCause({ ...trial, note })?.code).toBe(code);
});
