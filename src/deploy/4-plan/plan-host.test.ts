import { expect, it } from 'vitest';
import { decideStart, type StartDecision, type StartFacts } from './plan-host.ts';

const starting: StartFacts = {
  shouldServe: true,
  hasChanged: true,
  isAsWanted: false,
  isLost: false,
  mayRepeat: true,
  failedPage: undefined,
  failedPageForMs: 0,
  awaitsOldStop: false,
  activatedForMs: 5_000,
  startedForMs: 0,
  stopMs: 30_000,
  readyMs: 60_000,
  graceMs: 1_000,
};
const failedPage = 'GET / got status 500 in 6 attempts';

it.each<[string, Partial<StartFacts>, StartDecision['kind']]>([
  ['is starting', {}, 'await-health'],
  ['is healthy', { isAsWanted: true }, 'begin-soak'],
  ['is healthy after its deadline', { isAsWanted: true, startedForMs: 61_000 }, 'begin-soak'],
  ['still has its healthy old process', { isAsWanted: true, hasChanged: false }, 'await-health'],
  ['has lost its activation', { isLost: true }, 'activate-again'],
  ['has just been activated', { isLost: true, mayRepeat: false }, 'await-health'],
  ['has just failed a page', { failedPage, failedPageForMs: 2_999 }, 'await-guard'],
  ['has failed a page, which its guard ignores', { failedPage, failedPageForMs: 3_000 }, 'page-failed'],
  ['has only begun to stop its old process', { awaitsOldStop: true, activatedForMs: 1_999 }, 'await-health'],
  ['is slow to stop its old process', { awaitsOldStop: true, activatedForMs: 2_000 }, 'await-old-stop'],
  ['has used up `stop`', { awaitsOldStop: true, activatedForMs: 30_000 }, 'await-health'],
  ['has used up `ready`, but not the grace', { startedForMs: 60_999 }, 'await-health'],
  ['has used up `ready` and the grace', { startedForMs: 61_000 }, 'not-healthy'],
  ['has time left since its activation', { hasChanged: false, activatedForMs: 90_999 }, 'await-health'],
  ['never started the release', { hasChanged: false, activatedForMs: 91_000 }, 'not-started'],
  ['never stopped', { shouldServe: false, activatedForMs: 91_000 }, 'not-stopped'],
])('the start of a host that %s', (_, facts, kind) => {
  expect(decideStart({ ...starting, ...facts }).kind).toBe(kind);
});
