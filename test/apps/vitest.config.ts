import { defineConfig } from 'vitest/config';
import { patience } from '../support/patience.ts';

/**
 * Deploys the applications of docs/guides/frameworks.md to real hosts. The suite needs root, Debian and the npm
 * registry.
 */
export default defineConfig({
  test: {
    name: 'apps',
    include: ['test/apps/*.test.ts'],
    globalSetup: ['test/hosts/support/packages.ts'],
    setupFiles: ['test/hosts/support/journals.ts'],
    fileParallelism: false,
    testTimeout: 360_000 * patience,
    // The first run installs Debian packages and npm packages in hooks.
    hookTimeout: 480_000 * patience,
    retry: 0,
    reporters: ['verbose'],
  },
});
