/** Validates the update options that a client sent. */
import { z } from 'zod';
import { ClusterError } from '../../errors.ts';
import { isShare, type RequestedOptions } from '../update/options.ts';

/** Accepts only known names and plausible values. */
const schema = z
  .strictObject({
    healthTimeoutMs: z.int().positive(),
    stabilizeTimeoutMs: z.int().positive(),
    trialMs: z.int().positive(),
    bootsMax: z.int().positive().max(100),
    heartbeats: z.int().positive().max(1000),
    maxLagEntries: z.int().nonnegative(),
    stageTimeoutMs: z.int().positive(),
    stageConcurrency: z.int().nonnegative().max(1000),
    drainTimeoutMs: z.int().positive(),
    gateTimeoutMs: z.int().positive(),
    rollbackTimeoutMs: z.int().positive(),
    onFailure: z.enum(['abort', 'revert']),
    acceptDowntime: z.boolean(),
    rehearse: z.boolean(),
    canary: z.boolean(),
    canaryMs: z.int().nonnegative(),
    only: z.array(z.string().min(1)).max(1000),
    max: z.int().nonnegative(),
    skipOffline: z.boolean(),
    maxUnavailableWorkers: z.union([
      z.int().positive().max(10_000),
      z.string().refine(isShare, 'a count, or 1% to 100%'),
    ]),
    maxFailedWorkers: z.int().nonnegative().max(10_000),
  })
  .partial();

/**
 * Returns only the given options. The leader fills in the defaults.
 * @throws ClusterError 'usage' that names the option
 */
export function parseUpdateOptions(given: unknown): RequestedOptions {
  const result = schema.safeParse(given ?? {});
  if (!result.success) {
    const issue = result.error.issues[0];
    const seen = `${issue?.path.join('.') || 'options'}: ${issue?.message ?? ''}`;
    throw new ClusterError('usage', 'invalid update options', {
      seen,
      wanted: Object.keys(schema.shape).join(', '),
      next: 'see `claudecluster update --help`',
    });
  }
  const options: RequestedOptions = Object.fromEntries(
    Object.entries(result.data).filter(([, value]) => value !== undefined),
  );
  // Without `canary`, `canaryMs` would be ignored and all nodes would be updated.
  return (options.canaryMs ?? 0) > 0 ? { ...options, canary: true } : options;
}
