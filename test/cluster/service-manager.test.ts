/** Runs the service manager contract against the supervisor. test/hosts/privileges.test.ts runs it against systemd. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect } from 'vitest';
import { createSupervisorClient, createSupervisorServiceManager } from '../../src/supervisor/node/control-socket.ts';
import { makeBuild } from '../support/builds.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { longer } from '../support/longer.ts';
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

longer('repeated requests do not restart a release that is starting or running', async () => {
  const base = cluster.nodes[0]?.base ?? '';
  const [manager, client] = [createSupervisorServiceManager(base), createSupervisorClient(base)];
  const { release, starts } = await client.status();
  const repeat = () => manager.requestRestart('again', release ?? '').then(() => client.status());
  const restarted = { state: 'running', starts: starts + 1 };
  await manager.requestRestart('first', 'another release');
  await expect.poll(repeat, { interval: 5, timeout: 30_000 }).toMatchObject(restarted);
  for (let times = 0; times < 50; times++) expect(await repeat()).toMatchObject(restarted);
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
