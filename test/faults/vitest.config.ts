import { defineConfig } from 'vitest/config';
import { patience } from '../support/patience.ts';

/**
 * Fault tests with real processes. Files run in sequence, because each has its own cluster and needs two cores. There
 * are no retries, because a single failure may be a real defect. `FAULTS_WRITE=1` writes the results into
 * docs/internals/safeguards.md.
 */
export default defineConfig({
  test: {
    name: 'faults',
    include: ['test/faults/**/*.test.ts'],
    globalSetup: ['test/faults/support/table-setup.ts'],
    fileParallelism: false,
    testTimeout: 300_000 * patience,
    hookTimeout: 240_000 * patience,
    retry: 0,
    reporters: ['verbose'],
  },
});
