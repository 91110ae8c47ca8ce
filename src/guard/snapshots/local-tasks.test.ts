import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statfsSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { expect, it, onTestFinished, vi } from 'vitest';
import { runDataStep } from '../../../test/support/data-steps.ts';
import { createSnapshotHost, writeFiles } from '../../../test/support/snapshot-host.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { createDisk } from '../../base/files.ts';
import { defaultRetention } from '../../ports/snapshots.ts';
import * as diskSpace from '../../release/disk-space.ts';
import type { RunStep } from '../../services/snapshots/steps.ts';
import { describeLocalCopies, estimateCopy, readCopies, type StoredCopy } from './local-store.ts';
import { deleteExpiredCopies } from './local-tasks.ts';
import type { Conductor } from './step.ts';

const aside = 'a'.repeat(16);

/** The state has the SQLite database `db/app`, with the row 'old'. */
async function withDatabase() {
  const step = vi.fn<RunStep>(runDataStep);
  const host = await createSnapshotHost({ repository: '/unused', password: 'swordfish' }, step);
  const { state, store } = host.conductor;
  const sql = (statement: string): string => {
    const database = new DatabaseSync(join(state, 'db/app'));
    const rows = database.prepare(statement).all();
    database.close();
    return rows.map(({ item }) => item).join();
  };
  writeFiles(join(state, 'db'), { upload: 'first' });
  sql("create table orders as select 'old' as item");
  const save = async (keep: string[] = []): Promise<string> =>
    (await host.perform({ does: 'save-local', cluster: 'c1', nodeId: 'host1', keep })).snapshot?.id ?? 'none';
  return {
    ...host,
    ...{ state, store, step, sql, save },
    ids: (): string[] => readCopies({ store }).map(({ snapshot }) => snapshot.id),
    fetch: (snapshot: string) => host.perform({ does: 'fetch-local', snapshot }, aside),
    swap: (to: 'restored' | 'replaced') => host.perform({ does: 'swap', aside, to }),
  };
}

it('a host keeps the last three local copies, and the one that the leader names', async () => {
  const host = await withDatabase();
  const ids = [await host.save()];
  for (let count = 0; count < 4; count += 1) ids.unshift(await host.save(ids.slice(-1)));
  expect(host.ids()).toEqual([...ids.slice(0, 3), ids[4]]);
  ids.unshift(await host.save());
  expect(host.ids()).toEqual(ids.slice(0, 3));
});

it('a service without a database gets no copy, and runs no step for it', async () => {
  const host = await withDatabase();
  expect((await describeLocalCopies(host.conductor, true)).nextBytes).toBe(8192);
  rmSync(join(host.state, 'db/app'));
  expect(await describeLocalCopies(host.conductor, true)).not.toHaveProperty('nextBytes');
  expect([await host.save(), host.step.mock.calls]).toEqual(['none', []]);
});

it('among more files than a plan searches, the task finds out whether there is a database', async () => {
  const host = await withDatabase();
  writeFiles(join(host.state, 'uploads'), Object.fromEntries(Array.from({ length: 5_001 }, (_, name) => [name, ''])));
  expect(await host.save()).not.toBe('none');
  rmSync(join(host.state, 'db/app'));
  expect(await describeLocalCopies(host.conductor, true)).toHaveProperty('nextBytes', 0);
  expect([await host.save(), host.ids().length]).toEqual(['none', 1]);
});

it('a copy that does not fit above the reserve fails, and deletes no other', async () => {
  const host = await withDatabase();
  const ids = [await host.save(), await host.save(), await host.save()].reverse();
  const { blocks, bsize } = statfsSync(host.state);
  host.sql('insert into orders values (zeroblob(100000))');
  host.conductor.reserveBytes = blocks * bsize;
  await expect(host.save()).rejects.toThrow('needs 1 MB, and 0 MB are free above the reserve');
  expect(host.ids()).toEqual(ids);
});

it('a copy that turns out larger than the room above the reserve is not kept', async () => {
  const host = await withDatabase();
  const space = await diskSpace.readDiskSpace(host.state, 0);
  const read = vi.spyOn(diskSpace, 'readDiskSpace').mockResolvedValue(space);
  onTestFinished(() => read.mockRestore());
  host.step.mockImplementationOnce((input, watch) => {
    read.mockResolvedValue({ ...space, reserveBytes: space.freeBytes + 1 });
    return runDataStep(input, watch);
  });
  await expect(host.save()).rejects.toThrow('free above the reserve');
  expect(host.ids()).toEqual([]);
});

it('the estimate of a copy follows the latest one, and counts the growth in full', () => {
  const latest = { snapshot: { bytes: 10 }, sourceBytes: 100 } as StoredCopy;
  const estimates = [5, 100, 150].map((bytes) => estimateCopy({ bytes, mayHaveAny: true }, [latest]));
  expect([...estimates, estimateCopy({ bytes: 150, mayHaveAny: true }, [])]).toEqual([5, 10, 60, 150]);
});

it('a damaged SQLite file in use does not stop the copy, because the migration may repair it', async () => {
  const host = await withDatabase();
  const file = join(host.state, 'db/app');
  writeFileSync(file, readFileSync(file).fill(255, 4096));
  writeFileSync(`${file}-shm`, '');
  expect(await host.save()).not.toBe('none');
});

it('a restore and its undo exchange only the databases, with their journals', async () => {
  const host = await withDatabase();
  const { state, store } = host;
  await host.fetch(await host.save());
  host.sql("update orders set item = 'damaged'");
  const odd = Buffer.from(`${state}/db/\xff`, 'latin1');
  writeFileSync(odd, 'odd');
  writeFiles(join(state, 'db'), { upload: 'second', 'app-shm': '' });
  writeFiles(join(state, 'closed'), { file: 'kept' });
  chmodSync(join(state, 'closed'), 0o500);
  symlinkSync('/nowhere', join(state, 'link'));
  await host.stopService();

  await host.swap('restored');
  expect(readdirSync(join(store, aside, 'state'), { recursive: true }).sort()).toEqual(['db', 'db/app', 'db/app-shm']);
  expect(existsSync(join(state, 'db/app-shm'))).toBe(false);
  const others = (): unknown[] => [
    ...[odd, join(state, 'db/upload'), join(state, 'closed/file')].map((file) => readFileSync(file, 'utf8')),
    lstatSync(join(state, 'closed')).mode & 0o777,
    readlinkSync(join(state, 'link')),
  ];
  expect([host.sql('select * from orders'), ...others()]).toEqual(['old', 'odd', 'second', 'kept', 0o500, '/nowhere']);

  rmSync(join(state, 'db/upload'));
  writeFiles(join(state, 'db'), { upload: 'third' });
  await host.swap('replaced');
  expect([host.sql('select * from orders'), ...others()]).toEqual([
    'damaged',
    'odd',
    'third',
    'kept',
    0o500,
    '/nowhere',
  ]);
  chmodSync(join(state, 'closed'), 0o700);
});

it('a swap of the databases that is cut at any change of the disk keeps all files, and its repetition completes it', async () => {
  const host = await withDatabase();
  await host.fetch(await host.save());
  host.sql("update orders set item = 'damaged'");
  await host.stopService();
  const seen = (): string => `${host.sql('select * from orders')} ${readdirSync(join(host.state, 'db'))}`;
  const afterCuts = new Set<string>();
  for (let cutAt = 0, left = -1; left < 0; cutAt += 1) {
    left = cutAt;
    host.conductor.disk = createDisk((_, path) => {
      if (!path.includes('/run/') && left-- <= 0) throw new Error('power cut');
    });
    await host.swap('restored').catch(() => afterCuts.add(seen()));
    host.conductor.disk = host.deps.disk;
    await host.swap('restored');
    expect(seen()).toBe('old app,upload');
    await host.swap('replaced');
  }
  expect([...afterCuts].sort()).toEqual(['damaged app,upload', 'old app,upload']);
});

it('root links no file while a program of the service runs', async () => {
  const host = await withDatabase();
  await host.fetch(await host.save());
  await host.stopService();
  host.conductor.findRunning = async () => ['claudecluster-job@shop.service'];
  await expect(host.swap('restored')).rejects.toThrow('claudecluster-job@shop.service still runs');
});

it('a database whose directory has become a link to another disk is not restored, and the error says where its dump is', async () => {
  const host = await withDatabase();
  const id = await host.save();
  const volume = join(tempDir('volume'), 'db');
  renameSync(join(host.state, 'db'), volume);
  symlinkSync(volume, join(host.state, 'db'));
  await expect(host.fetch(id)).rejects.toThrow(new RegExp(`is a link or a file.*local-copies/${id}/dumps`));
});

it('a database whose directory has moved within the state directory returns to its new place', async () => {
  const host = await withDatabase();
  const id = await host.save();
  host.sql("update orders set item = 'damaged'");
  mkdirSync(join(host.state, 'parent'));
  renameSync(join(host.state, 'db'), join(host.state, 'parent/db'));
  symlinkSync('parent/db', join(host.state, 'db'));
  await host.fetch(id);
  await host.stopService();
  await host.swap('restored');
  expect([host.sql('select * from orders'), readlinkSync(join(host.state, 'db'))]).toEqual(['old', 'parent/db']);
});

it('a database that was deleted with its directory comes back', async () => {
  const host = await withDatabase();
  const id = await host.save();
  rmSync(join(host.state, 'db'), { recursive: true });
  await host.fetch(id);
  await host.stopService();
  await host.swap('restored');
  expect(host.sql('select * from orders')).toBe('old');
});

it('once the service has snapshots, its local copies expire like the snapshots of migrations', async () => {
  const host = await withDatabase();
  const id = await host.save();
  const work = join(host.store, 'work');
  mkdirSync(work);
  const idsAfter = async (days: number): Promise<string[]> => {
    const wallIso = (): string => new Date(Date.now() + days * 86_400_000).toISOString();
    const run = { ...host.conductor, work, clock: { ...host.conductor.clock, wallIso } } as Conductor;
    await deleteExpiredCopies(run, defaultRetention);
    return host.ids();
  };
  expect([await idsAfter(13), await idsAfter(15)]).toEqual([[id], []]);
});
