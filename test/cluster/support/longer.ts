import { it } from 'vitest';

/** A test that `CLUSTER_SHORT=1` skips to save time in CI. A run without it takes every case. */
export const longer = it.skipIf(process.env.CLUSTER_SHORT === '1');
