import { it } from 'vitest';

/** True under `.ci/run`, which starts vitest with `--mode ci`. Every other run takes all cases. */
export const isShortRun = process.env.MODE === 'ci';

/** A test that CI leaves to the release proof. */
export const longer = it.skipIf(isShortRun);
