import { describe, expect, it } from 'vitest';
import { isRequestName, parseRequest, requestBytesMax } from './helper-request.ts';

const release = 'a'.repeat(64);

describe('a root helper request', () => {
  it.each([
    { verb: 'take-in', release },
    { verb: 'activate', release, updateId: 'u-1', epoch: 7, trialMs: 120_000, healthTimeoutMs: 60_000, bootsMax: 3 },
    { verb: 'commit', updateId: 'u-1', epoch: 7, incarnation: 'c0ffee' },
    { verb: 'rollback' },
  ])('%j is valid and within the size limit', (request) => {
    const text = JSON.stringify(request);
    expect(parseRequest(text)).toEqual(request);
    expect(text.length).toBeLessThan(requestBytesMax);
  });

  it.each([
    ['', 'not JSON'],
    ['[]', 'not an object'],
    ['{}', 'no verb'],
    ['{"verb":"restart"}', 'its verb'],
    ['{"verb":"take-in","release":"../../etc"}', 'its release'],
    ['{"verb":"take-in","release":["a"]}', 'its release'],
    ['{"verb":"commit","updateId":"--help"}', 'its updateId'],
    ['{"verb":"commit","updateId":"a b"}', 'its updateId'],
    ['{"verb":"commit","epoch":-1}', 'its epoch'],
    ['{"verb":"commit","epoch":1e400}', 'its epoch'],
    ['{"verb":"rollback","why":"because"}', 'an unknown field'],
    ['{"verb":"rollback","__proto__":1}', 'an unknown field'],
    ['{"verb":"rollback","constructor":1}', 'an unknown field'],
  ])('%s is invalid', (text, why) => {
    expect(parseRequest(text)).toContain(why);
  });

  it('has a hexadecimal file name', () => {
    expect(isRequestName('0123456789abcdef')).toBe(true);
    for (const name of ['..', '0123456789abcdeF', '0123456789abcdef0', '.0123456789abcde']) {
      expect(isRequestName(name)).toBe(false);
    }
  });
});
