import { it } from 'vitest';

export const isShortRun = process.env.HOSTS_SHORT === '1';

/** A test that `HOSTS_SHORT=1` skips, because CI allows ten minutes for the host tests. */
export const longer = it.skipIf(isShortRun);

/** A test that runs only with `HOSTS_ALL=1`, to keep the default run within an hour. See CONTRIBUTING.md. */
export const longest = it.skipIf(process.env.HOSTS_ALL !== '1');
