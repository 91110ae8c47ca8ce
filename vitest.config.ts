import { defineConfig } from 'vitest/config';
import { clusterOptions, quickClusterFiles, unitOptions } from './test/support/suites.ts';

/** CI runs these with an external etcd only: signatures do not depend on etcd, and other suites cover the nodes' own. */
const externalEtcd = ['test/cluster/signed-releases.test.ts'];

/** Files that CI leaves out. */
const longerFiles = [
  'certificates',
  'copy',
  'damaged-release',
  'database-import',
  'deploy-failures',
  'no-quorum',
  'notifications',
  'restore',
  'ssh',
  'store',
  'supervise',
  'supervised-cluster',
  'supervisor-handover',
  'update-failures',
  'voter-hold',
  'wait-loops',
  'workers',
  'write-probe',
  // The journey uses these features on installed hosts.
  'backup',
  'builds',
  'domains',
  'processes',
  'run',
  'schedules',
  'secrets',
  'smoke',
  'transfer',
].map((name) => `test/cluster/${name}.test.ts`);

/** `npm test` has its own selection, in test/vitest.config.ts. No test is retried: one failure is a finding. */
export default defineConfig(({ mode }) => ({
  test: {
    retry: 0,
    globalSetup: ['test/support/temp-root.ts'],
    projects: [
      { test: { ...unitOptions, name: 'unit' } },
      { test: { ...unitOptions, name: 'sim', include: ['sim/*.test.ts'] } },
      {
        mode,
        test: {
          ...clusterOptions,
          name: 'cluster',
          include: ['test/cluster/**/*.test.ts'],
          // CI has run the quick files with `npm test`.
          exclude: mode === 'ci' ? [...externalEtcd, ...quickClusterFiles, ...longerFiles] : [],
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
