import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { propertyRuns, propertyTimeoutMs } from '../../../test/scenarios/arbitraries.ts';
import { commitMarginMs } from '../../rollout/record.ts';
import { defaultOptions, type UpdateOptions } from './options.ts';
import { refuseTiming } from './refusals.ts';

const seenBy = (change: Partial<UpdateOptions>, heartbeatMs = 5_000): string[] =>
  refuseTiming({ ...defaultOptions, ...change }, heartbeatMs).map((one) => one.seen);

describe('the check of timing options', () => {
  it('accepts the defaults at the default and the fastest heartbeat', () => {
    expect(seenBy({}, 5_000)).toEqual([]);
    expect(seenBy({}, 100)).toEqual([]);
  });

  it('shows the calculation when the trial is too short', () => {
    const sum = 60_000 + 45_000 + commitMarginMs;
    expect(seenBy({ trialMs: sum })).toEqual([]);
    const [seen] = seenBy({ trialMs: sum - 1 });
    expect(seen).toBe(
      `trial ${sum - 1} ms < health 60000 + stabilization 45000 + commit ${commitMarginMs} = ${sum} ms`,
    );
  });

  it('requires time for one extra heartbeat, because one may just have passed', () => {
    expect(seenBy({ stabilizeTimeoutMs: 20_000 })).toEqual([]);
    expect(seenBy({ stabilizeTimeoutMs: 19_999 })).toEqual([expect.stringContaining('= 20000 ms')]);
  });

  it('lets the guard end a trial before a rollback counts as overdue', () => {
    expect(seenBy({ rollbackTimeoutMs: 179_999 })).toEqual([expect.stringContaining('= 180000 ms')]);
  });

  it.each<[keyof UpdateOptions, unknown]>([
    ['healthTimeoutMs', 0],
    ['drainTimeoutMs', -1],
    ['gateTimeoutMs', Number.NaN],
    ['trialMs', Number.POSITIVE_INFINITY],
    ['stageConcurrency', 0.5],
    ['heartbeats', 0],
    ['bootsMax', 2.5],
    ['maxLagEntries', Number.NaN],
    ['maxLagEntries', -1],
    ['gateTimeoutMs', '60s'],
  ])('refuses %s = %s and names the option', (name, value) => {
    expect(seenBy({ [name]: value } as Partial<UpdateOptions>).join('\n')).toContain(name);
  });

  it('accepts a lag limit of zero', () => {
    expect(seenBy({ maxLagEntries: 0 })).toEqual([]);
  });

  it('accepts the options after its own advice is applied', { timeout: propertyTimeoutMs }, async () => {
    const ms = fc.integer({ min: 1, max: 300_000 });
    const some = fc.record({ healthTimeoutMs: ms, stabilizeTimeoutMs: ms, trialMs: ms, rollbackTimeoutMs: ms });
    await fc.assert(
      fc.property(some, fc.integer({ min: 100, max: 30_000 }), (given, heartbeatMs) => {
        const fixed = { ...defaultOptions, ...given };
        fixed.stabilizeTimeoutMs = Math.max(fixed.stabilizeTimeoutMs, 4 * heartbeatMs);
        fixed.trialMs = Math.max(fixed.trialMs, fixed.healthTimeoutMs + fixed.stabilizeTimeoutMs + commitMarginMs);
        fixed.rollbackTimeoutMs = Math.max(fixed.rollbackTimeoutMs, fixed.trialMs + fixed.healthTimeoutMs);
        expect(refuseTiming(fixed, heartbeatMs)).toEqual([]);
      }),
      propertyRuns,
    );
  });
});
