import { defineConfig } from 'vitest/config';
import { clusterOptions, quickClusterFiles, unitProjects } from './support/suites.ts';

/** `npm test`: all unit tests, then a few with real processes. */
export default defineConfig({
  test: {
    retry: 0,
    globalSetup: ['test/support/temp-root.ts'],
    projects: [...unitProjects, { test: { ...clusterOptions, name: 'cluster', include: quickClusterFiles } }],
  },
});
