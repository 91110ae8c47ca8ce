import { describe, expect, it } from 'vitest';
import type { FailureFacts } from '../messages/failure-facts.ts';
import type { ServiceRollback } from '../messages.ts';
import { findExcuse } from './causes.ts';
import { hostEvidenceOf, withExcuse } from './excuses.ts';

const exit = { cause: 'boots', why: '', exitCode: null, signal: 'SIGKILL', logTail: [], lastCheck: '' };
const failure = { ...exit, excuse: null } as unknown as ServiceRollback;
const database = { kind: 'redis', wasUsed: true, readyMs: 8_000, sinceMs: 0, upAtMs: 1 } as const;
const sizes = { ownBytes: 2 ** 27, oldBytes: 2 ** 27, firstRestBytes: 0, restBytes: 0, leastAvailableBytes: 0 };
const memory = { ...sizes, killedAtMs: 2, longestGapMs: 100, hasLimit: false };
const surroundings = { atMs: 3, databases: [] };
const causeOf = (reported: ServiceRollback): string | undefined => findExcuse('shop', hostEvidenceOf(reported))?.cause;

/** The texts are those of 0.9.0. */
describe.each<[string, FailureFacts, string]>([
  ['missing-data', { missingData: { paths: ['/srv/a'] } }, 'its data is missing: /srv/a'],
  ['volume', { volumeProblem: { seen: '/srv/a is a link', next: 'use a mount' } }, '/srv/a is a link'],
  ['replaced-postgres', { usesReplacedServer: true }, 'a package has replaced the running PostgreSQL'],
  [
    'database-down',
    { surroundings: { atMs: 3, databases: [{ ...database, outage: { problem: 'it is not running', lastAtMs: 2 } }] } },
    'the Redis of shop was down during the trial (it is not running)',
  ],
  [
    'overlap-memory',
    { surroundings: { ...surroundings, memory } },
    'the host ran out of memory while both releases ran (the new one used 128 MiB, the old one 128 MiB)',
  ],
  ['by-hand', { stoppedManually: true }, 'the service was stopped or restarted by hand during the trial'],
])('the cause %s', (cause, facts, seen) => {
  it('reaches a leader of 0.9.0 with a code that it accepts, and this one with its own', () => {
    const reported = withExcuse('shop', { ...failure, facts: { surroundings, ...facts } });
    expect([reported.excuse?.code, causeOf(reported)]).toEqual(['by-hand', cause]);
  });

  it('gets its own code in the report of a host of 0.9.0', () => {
    expect(causeOf({ ...failure, excuse: { code: 'by-hand', seen, next: 'deploy again' } })).toBe(cause);
  });
});

it("the leader ignores a host's own verdict, unless its daemon is that of 0.9.0", () => {
  const excuse = { code: 'reboot', seen: 'the host rebooted', next: 'deploy again' } as const;
  expect(causeOf({ ...failure, excuse, facts: { surroundings } })).toBeUndefined();
  expect(causeOf({ ...failure, excuse, facts: {} })).toBe('reboot');
});

it('a leader of 0.9.0 learns of an overloaded database', () => {
  const facts = { surroundings: { atMs: 3, databases: [{ ...database, exhaustedAtMs: 2 }] } };
  const overload = { kind: 'redis', of: 'connections' };
  expect(withExcuse('shop', { ...failure, facts })).toMatchObject({ excuse: null, overload });
});
