import { it } from 'vitest';

/** A test that `CLUSTER_SHORT=1` skips to save time in CI, where the fault or host suites cover a similar case. */
export const longer = it.skipIf(process.env.CLUSTER_SHORT === '1');
