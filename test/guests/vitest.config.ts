import { defineConfig } from 'vitest/config';

/** Each file boots a server with its own kernel under qemu, and its tests build on each other. Needs root and Debian. */
export default defineConfig({
  test: {
    name: 'guests',
    include: ['test/guests/*.test.ts'],
    fileParallelism: false,
    testTimeout: 1_800_000,
    hookTimeout: 1_200_000,
    retry: 0,
    reporters: ['verbose'],
  },
});
