/** The tests write the table of mounts. test/hosts/volumes.test.ts has real ones. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { createSnapshotHost, writeFiles } from '../../../test/support/snapshot-host.ts';
import { readMounts } from '../../services/disks/file-systems.ts';
import { putAside } from './aside.ts';

vi.mock('../../services/disks/file-systems.ts', { spy: true });

const aside = 'a'.repeat(16);
const mount = (path: string): unknown => vi.mocked(readMounts).mockReturnValue([{ path, device: '8:16' }]);

async function withAside() {
  const runStep = vi.fn();
  const host = await createSnapshotHost({ repository: '/unused', password: 'swordfish' }, runStep);
  const { state, store } = host.conductor;
  for (const dir of [state, join(store, 'work/state')]) writeFiles(join(dir, 'uploads'), {});
  await putAside(host.conductor, aside, join(store, 'work/state'), join(store, 'work'));
  return { ...host, state, store, runStep };
}

it('a mount in the state directory stops a restore before its download, and a swap', async () => {
  const host = await withAside();
  mount(join(host.state, 'uploads'));
  const fetch = host.perform({ ...host.order, does: 'fetch', snapshot: host.v1, release: false, secrets: false });
  await expect(fetch).rejects.toThrow('is a mount');
  expect(host.runStep).not.toHaveBeenCalled();
  await host.stopService();
  await expect(host.perform({ does: 'swap', aside, to: 'restored' })).rejects.toThrow('is a mount');
});

it('a discard leaves replaced data alone that contains a mount', async () => {
  const host = await withAside();
  const uploads = join(host.store, aside, 'state/uploads');
  mount(uploads);
  await expect(host.perform({ does: 'discard', aside })).rejects.toThrow('is a mount');
  expect(existsSync(uploads)).toBe(true);
});
