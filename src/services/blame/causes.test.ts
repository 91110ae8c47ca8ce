import { describe, expect, it } from 'vitest';
import { checkResponseMark } from '../../ports/services.ts';
import type { DatabaseFacts, TrialFacts } from '../messages/failure-facts.ts';
import { judge } from './causes.ts';
import type { Evidence } from './evidence.ts';

const checked = { atMs: 19_500, watchingSinceMs: 0, healthy: false, turnedUnhealthy: false };
const trialWith = (check: Partial<TrialFacts['lastCheck']>): TrialFacts => ({
  readyMs: 60_000,
  startedAtMs: 1_000,
  lastCheck: { ...checked, ...check },
});
const late: Evidence = {
  service: 'shop',
  nodeId: 'n1',
  symptom: 'it failed',
  command: '`claudecluster deploy`',
  cause: 'healthy-deadline',
  atMs: 20_000,
  crashes: 0,
  trial: trialWith({}),
};
const crashed = { cause: 'boots', exitCode: 1, crashes: 3 };
const variables = { missing: ['TOKEN'], envFile: '/etc/shop.env', envProblem: '' };
const foreignFiles = { seen: 'foreign files', next: 'run chown', needsDenial: true } as const;
const takenPort = { port: 3000, isStillTaken: false };
const around = (facts: Partial<DatabaseFacts>): Partial<Evidence> => ({
  surroundings: {
    atMs: 20_000,
    databases: [{ kind: 'postgres', wasUsed: true, readyMs: 60_000, sinceMs: 900, upAtMs: 950, ...facts }],
  },
});
const outage = { problem: 'it is not running', lastAtMs: 5_000 };
const failure = { page: '/', listed: false, attempts: 6, got: 'status 500', gotBefore: '' };
const page = { failure, symptom: 'GET / got status 500', previousFails: true, workedBefore: false };
const secret = { page: '/.env', path: '.env', kind: 'env' } as never;

const verdictOf = (facts: Partial<Evidence>): string => {
  const { blames, cause = 'no row' } = judge({ ...late, ...facts });
  return `${blames}: ${cause}`;
};

describe('the verdict about a failed release', () => {
  it.each<[string, Partial<Evidence>]>([
    ['release: no row', {}],
    ['external: missing-data', { missingData: { paths: ['/srv/uploads'] } }],
    ['external: volume', { volumeProblem: { seen: 'uploads is a link', next: 'use a mount' } }],
    ['external: replaced-postgres', { usesReplacedServer: true }],
    ['external: database-down', around({ outage })],
    ['external: database-slow', around({ wasUsed: false, upAtMs: 17_000 })],
    ['external: by-hand', { stoppedManually: true }],
    ['external: leader-away', { cause: 'commit-deadline', trial: trialWith({ healthy: true }) }],
    ['external: port-taken', { refusedStart: { code: 'port-taken', why: 'no port: none is free' } }],
    ['external: dependency', { page }],
    ['external: migration', { page: { ...page, workedBefore: true } }],
    ['both: shared-trial', { ...crashed, sharedWith: ['blog'] }],
    ['both: shared-trial', { ...around({ exhaustedAtMs: 4_000 }), sharedWith: ['blog'] }],
    ['external: database-down', { ...around({ outage }), sharedWith: ['blog'] }],
    ['both: old-process', { held: { ports: [], files: ['/srv/lock'] } }],
    ['release: out-of-memory', { ...crashed, outOfMemory: { cause: 'host' } }],
  ])('is "%s" for %j', (verdict, facts) => expect(verdictOf(facts)).toBe(verdict));

  it.each<[string, Partial<Evidence>, string]>([
    ['a reboot explains no crash', { ...crashed, rebooted: true }, 'release: no row'],
    ['a missing variable explains no failed request', { cause: 'errors', variables }, 'release: no row'],
    ['a full disk explains failed requests', { cause: 'errors', diskFull: true }, 'external: disk-full'],
    ['a release that changes its files gets no excuse', { modified: true, diskFull: true }, 'release: no row'],
    ["another user's files alone explain nothing", { volumeProblem: foreignFiles }, 'release: no row'],
    [
      'they explain a denied access',
      { volumeProblem: foreignFiles, logTail: ['Permission denied'] },
      'external: volume',
    ],
    [
      'they explain no syntax error after a denial',
      { volumeProblem: foreignFiles, logTail: ['chown: uploads: Permission denied', 'SyntaxError: Unexpected token'] },
      'release: no row',
    ],
    ['a taken port explains a silent crash', { ...crashed, takenPort }, 'external: port-taken'],
    ['another error rules the port out', { ...crashed, takenPort, logTail: ['SyntaxError'] }, 'release: no row'],
    [
      'the response to a check does not bring the port back',
      { ...crashed, takenPort, logTail: ['SyntaxError', `${checkResponseMark}body: port`] },
      'release: no row',
    ],
    [
      'an overload comes before the outage it causes',
      around({ outage, exhaustedAtMs: 4_000 }),
      'release: database-overload',
    ],
    [
      'it also comes before a page that both fail',
      { ...around({ exhaustedAtMs: 4_000 }), page },
      'release: database-overload',
    ],
    [
      'no outage explains a kill for memory',
      { ...around({ outage }), outOfMemory: { cause: 'host' } },
      'release: out-of-memory',
    ],
    [
      'nothing excuses a served secret',
      { served: { secret, isImage: false, hasDomain: true }, damage: 'a.js' },
      'release: served-secret',
    ],
  ])('follows that %s', (_, facts, verdict) => expect(verdictOf(facts)).toBe(verdict));

  it.each<[string, Partial<TrialFacts['lastCheck']>, string]>([
    ['saw it too', { atMs: 14_000, turnedUnhealthy: true }, 'release: no row'],
    ['was checking', { atMs: 19_500, healthy: true }, 'release: no row'],
    ['had left', { atMs: 14_000, healthy: true }, 'external: daemon-away'],
  ])('that turns unhealthy depends on whether the daemon %s', (_, check, verdict) =>
    expect(verdictOf({ cause: 'unhealthy', trial: trialWith(check) })).toBe(verdict),
  );
});
