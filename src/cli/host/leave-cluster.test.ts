import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { ServiceProcess } from '../../services/service-host.ts';
import { refuseRunningServices } from './leave-cluster.ts';

it('leave on a removed node names a command that stops its services', async () => {
  const host = { names: () => ['shop'], baseOf: () => '', process: () => ({ state: 'running' }) as ServiceProcess };
  await expect(async () => refuseRunningServices(host, 'n1', null)).rejects.toMatchObject({
    detail: { next: 'systemctl stop claudecluster-service@shop' },
  });
});

it('a former host can leave while it still retires the instance that has moved away', () => {
  const base = tempDir('sealed');
  onTestFinished(() => removeDir(base));
  writeFileSync(join(base, 'sealed'), JSON.stringify({ v: 1, move: 'a'.repeat(16), to: 'n2' }));
  const host = { names: () => ['shop'], baseOf: () => base, process: () => ({ state: 'exited' }) as ServiceProcess };

  expect(() => refuseRunningServices(host, 'n1', { nodes: [] })).not.toThrow();
});
