import { readdirSync, readFileSync } from 'node:fs';
import { defineConfig } from 'vitest/config';
import { clusterOptions, quickClusterFiles, unitOptions } from './support/suites.ts';

/** Unit tests that replace modules, timers or the environment. Each of these files needs a process of its own. */
const isolated = readdirSync('src', { recursive: true, encoding: 'utf8' })
  .map((name) => `src/${name}`)
  .filter((file) => file.endsWith('.test.ts'))
  .filter((file) => /\bvi\.(mock|doMock|spyOn|stub|useFake)|process\.env\.\w+ = /.test(readFileSync(file, 'utf8')));

/**
 * `npm test`: all unit tests, then a few with real processes. The other unit tests share processes, because a start for
 * each file takes as long as the tests themselves.
 */
export default defineConfig({
  test: {
    retry: 0,
    globalSetup: ['test/support/temp-root.ts'],
    projects: [
      { test: { ...unitOptions, name: 'unit', exclude: isolated, isolate: false } },
      { test: { ...unitOptions, name: 'unit-isolated', include: isolated } },
      { test: { ...clusterOptions, name: 'cluster', include: quickClusterFiles } },
    ],
  },
});
