/** Files and limits that `npm test` and the main vitest configuration share. */
import { unitTestFiles } from '../../scripts/checks/unit-tests.js';
import { patience } from './patience.ts';

export const unitOptions = {
  include: ['{src,scripts,bench}/**/*.test.ts', 'sim/*/*.test.ts', 'test/{scenarios,support}/**/*.test.ts'],
  tags: [{ name: 'root', description: 'The case needs root.', skip: process.getuid?.() !== 0 }],
  testTimeout: 60_000 * patience,
  hookTimeout: 60_000 * patience,
  expect: { poll: { timeout: 10_000 * patience } },
  // The default leaves one core unused, which is half of a small machine.
  maxWorkers: '100%',
  sequence: { groupOrder: 0 },
};

/** Unit tests that replace modules, timers or the environment. Each of these files needs a process of its own. */
const isolated = unitTestFiles(/\bvi\.(mock|doMock|spyOn|stub|useFake)|process\.env\.\w+ = /);

/** The other unit tests share processes, because a start for each file takes as long as the tests themselves. */
export const unitProjects = [
  { test: { ...unitOptions, name: 'unit', exclude: isolated, isolate: false } },
  { test: { ...unitOptions, name: 'unit-isolated', include: isolated } },
];

/** Tests with real daemons, etcd and rsync run after the unit tests, at most two files at once. */
export const clusterOptions = {
  testTimeout: 240_000 * patience,
  hookTimeout: 120_000 * patience,
  maxWorkers: 2,
  sequence: { groupOrder: 1 },
};

/** The part of test/cluster in `npm test`: an update and a rollback of three nodes, and deployments. */
export const quickClusterFiles = ['rolling-updater', 'deploy'].map((name) => `test/cluster/${name}.test.ts`);
