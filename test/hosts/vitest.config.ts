import { defineConfig } from 'vitest/config';
import { patience } from '../support/patience.ts';

/**
 * Tests on real hosts. Each file boots its own fleet from a minimal Debian with systemd-nspawn. There are no retries.
 * The suite needs root and Debian. CI boots two fleets.
 */
export default defineConfig(({ mode }) => ({
  test: {
    name: 'hosts',
    include: [`test/hosts/${mode === 'ci' ? '{journey,privileges}' : '*'}.test.ts`],
    globalSetup: ['test/hosts/support/packages.ts'],
    setupFiles: ['test/hosts/support/journals.ts'],
    fileParallelism: false,
    testTimeout: 240_000 * patience,
    hookTimeout: 180_000 * patience,
    retry: 0,
    reporters: ['verbose'],
  },
}));
