/** Refuses inconsistent timing options. */

import type { UpdateOptions } from './options.ts';
import { commitMarginMs } from './options.ts';
import type { Refusal } from './refusal.ts';

/** Options for which zero has a special meaning. */
const mayBeZero: readonly string[] = ['maxLagEntries', 'canaryMs', 'max', 'stageConcurrency', 'maxFailedWorkers'];

/**
 * Finds inconsistent options before the update begins (docs/field.md: moby #37972).
 * @param heartbeatMs the cluster's heartbeat interval
 * @returns one refusal for each violated rule, with the calculation
 */
export function lintTiming(options: UpdateOptions, heartbeatMs: number): Refusal[] {
  const refusals: Refusal[] = [];
  const refuse = (seen: string, wanted: string, next: string): void => {
    refusals.push({ code: 'timing', nodeId: null, seen, wanted, next });
  };

  const needed = options.healthTimeoutMs + options.stabilizeTimeoutMs + commitMarginMs;
  if (options.trialMs < needed) {
    refuse(
      `trial ${options.trialMs} ms < health ${options.healthTimeoutMs} + stabilization ${options.stabilizeTimeoutMs} + commit ${commitMarginMs} = ${needed} ms`,
      'a trial that is longer than its checks',
      `use --trial ${needed}ms or more, or shorter --health-timeout and --stabilize-timeout`,
    );
  }
  const beats = (options.heartbeats + 1) * heartbeatMs;
  if (options.stabilizeTimeoutMs < beats) {
    refuse(
      `stabilization ${options.stabilizeTimeoutMs} ms < (${options.heartbeats} heartbeats + 1) x ${heartbeatMs} = ${beats} ms`,
      'enough time for the required heartbeats',
      `use --stabilize-timeout ${beats}ms or more, or fewer --heartbeats`,
    );
  }
  const wayBack = options.trialMs + options.healthTimeoutMs;
  if (options.rollbackTimeoutMs < wayBack) {
    refuse(
      `rollback ${options.rollbackTimeoutMs} ms < trial ${options.trialMs} + health ${options.healthTimeoutMs} = ${wayBack} ms`,
      'enough time for the guard to roll back an unreachable node',
      `use --rollback-timeout ${wayBack}ms or more`,
    );
  }
  const next = 'omit the option to use its default';
  for (const [name, value] of Object.entries(options)) {
    if (mayBeZero.includes(name)) {
      if (!(Number.isInteger(value) && value >= 0)) refuse(`${name} = ${value}`, 'a whole number, zero or more', next);
    } else if (name.endsWith('Ms')) {
      if (!(Number.isFinite(value) && value > 0))
        refuse(`${name} = ${value}`, 'a number of milliseconds above zero', next);
    } else if (typeof value === 'number' && !(Number.isInteger(value) && value > 0)) {
      // With a fractional count, the planner would plan an empty batch forever.
      refuse(`${name} = ${value}`, 'a whole number above zero', next);
    }
  }
  return refusals;
}
