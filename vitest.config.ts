import { defineConfig } from 'vitest/config';
import { clusterFilesInCi } from './scripts/checks/parts.js';
import { clusterOptions, unitOptions, unitProjects } from './test/support/suites.ts';

/** CI runs these with an external etcd only: signatures do not depend on etcd, and other suites cover the nodes' own. */
const externalEtcd = ['test/cluster/signed-releases.test.ts'];

/** `npm test` has its own selection, in test/vitest.config.ts. No test is retried: one failure is a finding. */
export default defineConfig(({ mode }) => ({
  test: {
    retry: 0,
    globalSetup: ['test/support/temp-root.ts'],
    projects: [
      ...unitProjects,
      { test: { ...unitOptions, name: 'sim', include: ['sim/*.test.ts'] } },
      {
        mode,
        test: {
          ...clusterOptions,
          name: 'cluster',
          include: mode === 'ci' ? clusterFilesInCi : ['test/cluster/**/*.test.ts'],
        },
      },
      {
        mode,
        test: {
          ...clusterOptions,
          name: 'external-etcd',
          include: mode === 'ci' ? externalEtcd : [],
          env: { CLUSTER_ETCD: 'external' },
        },
      },
    ],
  },
}));
