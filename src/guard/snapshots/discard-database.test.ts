import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { createSnapshotHost, writeFiles } from '../../../test/support/snapshot-host.ts';
import { removeTree } from '../../release/tree.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { engines, keepDatabases, postgres, rootOf } from '../../services/databases.ts';
import { readMounts } from '../../services/disks/file-systems.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { applyRequest } from '../service/requests/requests.ts';

vi.mock('../../services/disks/file-systems.ts', { spy: true });

const task = { does: 'discard-database', kind: 'postgres' } as const;
const all = ['.claudecluster-postgres', '.claudecluster-redis', 'uploads'];

async function afterRemoval() {
  const host = await createSnapshotHost({ repository: '/unused', password: 'swordfish' }, vi.fn());
  const { state } = host.conductor;
  for (const dir of [...engines.map((engine) => rootOf(engine, state)), join(state, 'uploads')])
    writeFiles(dir, { file: 'rows' });
  await removeTree(host.base);
  createServiceBase(host.base);
  host.deps.unit.jobs = {
    start: async () => {},
    stop: async () => {},
    isRunning: async () => false,
    output: () => ({ lines: [], lineCount: 0 }),
  };
  const release = addServiceRelease(host.base, { releaseCommand: ['migrate'] });
  const job = { verb: 'start-job', updateId: 'd-3', epoch: 1, kind: 'releaseCommand', release, secrets: '' } as const;
  const left = (): string[] => readdirSync(state).sort();
  return { ...host, state, release, left, migrate: () => applyRequest(host.deps, job) };
}

it('a host stops and deletes one database of a removed service, and the remains of an interrupted attempt', async () => {
  const { perform, state, database, left } = await afterRemoval();
  writeFiles(`${rootOf(postgres, state)}.gone`, { file: 'part' });
  expect(await perform(task)).toEqual({ path: rootOf(postgres, state) });
  expect([database.stop.mock.calls.length, left()]).toEqual([1, all.slice(1)]);
  expect(await perform(task)).toEqual({ path: null });
});

type Host = Awaited<ReturnType<typeof afterRemoval>>;

it.each<[string, (host: Host) => unknown]>([
  ['a release', (host) => host.activate(host.release)],
  ['a migration', (host) => host.migrate()],
  ['a restore', (host) => keepDatabases([postgres], host.deps)],
])('a host keeps a database that %s has used since the removal', async (_, use) => {
  const host = await afterRemoval();
  await use(host);
  await expect(host.perform(task)).rejects.toThrow('deployed on this host');
  expect([host.database.stop.mock.calls.length, host.left()]).toEqual([0, all]);
});

it('a deployment waits for the deletion of a database', async () => {
  const host = await afterRemoval();
  const stopped = Promise.withResolvers<void>();
  host.database.stop.mockReturnValue(stopped.promise);
  const id = await host.begin(task);
  for (const use of [() => host.activate(host.release), host.migrate])
    await expect(use()).rejects.toMatchObject({ code: 'unavailable' });
  stopped.resolve();
  expect((await host.ended(id)).state).toBe('succeeded');
});

it('a host keeps a database that contains a mount', async () => {
  const { perform, state, left } = await afterRemoval();
  vi.mocked(readMounts).mockReturnValueOnce([{ path: join(rootOf(postgres, state), 'base'), device: '8:16' }]);
  await expect(perform(task)).rejects.toThrow('is a mount');
  expect(left()).toEqual(all);
});
