import { defineConfig } from 'vitest/config';
import { clusterOptions, unitOptions, unitProjects } from './test/support/suites.ts';

/** CI runs these with an external etcd only: signatures do not depend on etcd, and other suites cover the nodes' own. */
const externalEtcd = ['test/cluster/signed-releases.test.ts'];

/** The files that CI runs besides those of `npm test`. The journey shows further features on installed hosts. */
const inCi = [
  'acme',
  'build',
  'cli',
  'deploy-features',
  'deploy-old-process',
  'deploy-rollout',
  'derived-builds',
  'etcd-member',
  'grpc',
  'guard',
  'image-fetch',
  'images',
  'install-cache',
  'leadership',
  'mcp',
  'membership',
  'migration-kinds',
  'migration-locks',
  'migration-pages',
  'migration-rehearsal',
  'move',
  'move-data',
  'parts',
  'proxy',
  'proxy-assets',
  'proxy-faults',
  'proxy-gate',
  'proxy-location',
  'proxy-outcomes',
  'recover',
  'rehearse',
  'restic',
  'service-manager',
  'snapshot-data',
  'write-gap',
].map((name) => `test/cluster/${name}.test.ts`);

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
          include: mode === 'ci' ? inCi : ['test/cluster/**/*.test.ts'],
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
