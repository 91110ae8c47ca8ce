import { expect, it } from 'vitest';
import type { ServiceProcess } from '../../services/service-host.ts';
import { refuseRunningServices } from './leave-cluster.ts';

it('leave on a removed node names a command that stops its services', async () => {
  const host = { names: () => ['shop'], baseOf: () => '', process: () => ({ state: 'running' }) as ServiceProcess };
  await expect(async () => refuseRunningServices(host, 'n1', null)).rejects.toMatchObject({
    detail: { next: 'systemctl stop claudecluster-service@shop' },
  });
});
