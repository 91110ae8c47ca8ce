/** Runs the service manager contract against the supervisor. test/hosts/root-helper.test.ts runs it against systemd. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll } from 'vitest';
import { createSupervisorClient, createSupervisorServiceManager } from '../../src/supervisor/node/control-socket.ts';
import { makeBuild } from '../support/builds.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { managerContract } from '../support/manager-contract.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const work = tempDir('service-manager');
let cluster: DevCluster;
beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
});
afterAll(async () => {
  await cluster?.stop();
  removeDir(work);
});

managerContract('supervisor', () => {
  const base = cluster.nodes[0]?.base ?? '';
  return {
    base,
    manager: createSupervisorServiceManager(base),
    async daemon() {
      const { daemonPid: pid } = await createSupervisorClient(base).status();
      return pid === null ? null : { pid: String(pid), argv: readFileSync(`/proc/${pid}/cmdline`, 'utf8') };
    },
    hangs: () => makeBuild({ to: join(work, 'hangs'), behaviour: 'hang' }),
    without: (use) => use(createSupervisorServiceManager(work)),
  };
});
