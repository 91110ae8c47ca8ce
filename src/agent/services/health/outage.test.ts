import { expect, it } from 'vitest';
import type { ServiceRollback } from '../../../services/messages.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import { createOutageDetector } from './outage.ts';
import { failedCheck, passedCheck } from './probe.ts';

const silent = 'nothing listens on port 3000';
const facts = { facts: { failedCheck: { cause: 'refused' } } };
const startOf = (release: string, startedAtMs: number) =>
  ({ release, startedAtMs, incarnation: `${startedAtMs}` }) as ServiceProcess;

it.each([
  ['explains a release that never listened', 'healthy-deadline', facts, 'd-2'],
  ['does so with a guard of 0.9.0', 'healthy-deadline', { excuse: null, lastCheck: silent }, 'd-2'],
  ['does not explain a worker that kept crashing while `web` started', 'boots', facts, undefined],
])('a slow start of the previous release %s', (_, cause, ofGuard, explained) => {
  const ofWeb = { starts: 1, exitCode: null, signal: null, why: '', ...ofGuard };
  const rollback = { updateId: 'd-2', release: 'new', knownGood: 'old', cause, ...ofWeb } as ServiceRollback;
  const outages = createOutageDetector(() => rollback);
  outages.checked(startOf('old', 0), passedCheck, 100);
  outages.checked(startOf('new', 1_000), failedCheck(silent, 'refused'), 1_100);
  const back = startOf('old', 2_000);
  outages.checked(back, failedCheck(silent, 'refused'), 2_100);
  outages.checked(back, failedCheck(silent, 'refused'), 10_000);
  outages.checked(back, passedCheck, 10_100);
  expect(outages.explained(back)).toBe(explained);
});
