import { it } from 'vitest';

export const isShortRun = process.env.CLUSTER_SHORT === '1';

/** A test that `CLUSTER_SHORT=1` skips to save time in CI. A run without it takes every case. */
export const longer = it.skipIf(isShortRun);
