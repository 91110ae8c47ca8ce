import { defineConfig } from 'vitest/config';
import { patience } from '../support/patience.ts';

/**
 * Deploys the applications of docs/guides/frameworks.md to real hosts. The suite needs root, Debian and the npm
 * registry.
 * HOSTS_SHORT=1 selects the one for CI, which needs no further Debian packages.
 */
export default defineConfig({
  test: {
    name: 'apps',
    include: [`test/apps/${process.env.HOSTS_SHORT === '1' ? 'next' : '*'}.test.ts`],
    globalSetup: ['test/apps/support/package.ts'],
    fileParallelism: false,
    testTimeout: 360_000 * patience,
    // The first run installs Debian packages and npm packages in hooks.
    hookTimeout: 480_000 * patience,
    retry: 0,
    reporters: ['verbose'],
  },
});
