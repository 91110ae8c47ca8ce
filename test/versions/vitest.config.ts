import { defineConfig } from 'vitest/config';
import { patience } from '../support/patience.ts';

/**
 * Runs this build beside the last release, and opens what every release has stored, with real processes. There are no
 * retries, because a single failure may be a real defect.
 */
export default defineConfig(({ mode }) => ({
  test: {
    name: 'versions',
    // CI leaves images beside the last release to the proof.
    include: [mode === 'ci' ? 'test/versions/{frozen,versions,services,layers}.test.ts' : 'test/versions/**/*.test.ts'],
    globalSetup: ['test/versions/support/build-last.ts'],
    fileParallelism: false,
    testTimeout: 300_000 * patience,
    hookTimeout: 240_000 * patience,
    retry: 0,
    reporters: ['verbose'],
  },
}));
