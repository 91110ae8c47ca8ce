import { defineConfig } from 'vitest/config';
import { patience } from '../support/patience.ts';

/** Files that `HOSTS_SHORT=1` leaves out. */
const longerFiles = ['attacker', 'install', 'members'].map((name) => `test/hosts/${name}.test.ts`);

/**
 * Tests on real hosts. Each file boots its own fleet from a minimal Debian with systemd-nspawn. There are no retries.
 * The suite needs root and Debian. HOSTS_SHORT=1 selects the tests for CI.
 */
export default defineConfig({
  test: {
    name: 'hosts',
    include: ['test/hosts/**/*.test.ts'],
    exclude: process.env.HOSTS_SHORT === '1' ? longerFiles : [],
    globalSetup: ['test/hosts/support/packages.ts'],
    fileParallelism: false,
    testTimeout: 240_000 * patience,
    hookTimeout: 180_000 * patience,
    retry: 0,
    reporters: ['verbose'],
  },
});
