import { defineConfig } from 'vitest/config';
import { patience } from '../support/patience.ts';

/** Files that CI leaves out. */
const longerFiles = [
  'attacker',
  'conditions',
  'disks',
  'install',
  'last-release',
  'members',
  // The journey and test/cluster show the main cases of these without a fleet for each.
  'service-process',
  'service-settings',
  'transfers',
  'tutorial',
].map((name) => `test/hosts/${name}.test.ts`);

/**
 * Tests on real hosts. Each file boots its own fleet from a minimal Debian with systemd-nspawn. There are no retries.
 * The suite needs root and Debian.
 */
export default defineConfig(({ mode }) => ({
  test: {
    name: 'hosts',
    include: ['test/hosts/**/*.test.ts'],
    exclude: mode === 'ci' ? longerFiles : [],
    globalSetup: ['test/hosts/support/packages.ts'],
    setupFiles: ['test/hosts/support/journals.ts'],
    fileParallelism: false,
    testTimeout: 240_000 * patience,
    hookTimeout: 180_000 * patience,
    retry: 0,
    reporters: ['verbose'],
  },
}));
