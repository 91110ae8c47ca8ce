import { defineConfig } from 'vitest/config';
import { patience } from '../support/patience.ts';

/** The page in a real browser: Debian's Chromium, which setup installs. */
export default defineConfig({
  test: {
    name: 'page',
    include: ['test/page/**/*.test.ts'],
    testTimeout: 30_000 * patience,
    hookTimeout: 60_000 * patience,
    retry: 0,
  },
});
