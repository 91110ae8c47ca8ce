import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { processSpec } from '../../../../test/support/fake-services.ts';
import { createHost } from '../../../../test/support/service-guard.ts';
import { createSlotHost } from '../../../../test/support/slot-host.ts';
import { createSnapshotHost, writeFiles } from '../../../../test/support/snapshot-host.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { releasePath } from '../../../release/store.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { createData, dataRoot, vanishedData } from '../../../services/data.ts';
import { postgres, rootOf } from '../../../services/databases.ts';
import { knownDataFile, readKnownData, writeKnownData } from '../../../services/known-data.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { prepareCommand } from '../requests/jobs.ts';
import { applyRequest } from '../requests/requests.ts';
import { acceptEmptyData, checkData, isDatabaseMissing, summariseMissingData } from './missing-data.ts';

const remove = (path: string): void => rmSync(path, { recursive: true });

/** Commits a release with a database and uploads. The test writes the host's tables of mounts. */
async function withData<Host extends Awaited<ReturnType<typeof createHost>>>(host: Host) {
  const dir = dirname(host.base);
  const state = join(dir, 'state');
  const [uploads, database] = [join(dataRoot(state), 'uploads'), rootOf(postgres, state)];
  const [mountTable, fstab] = [join(dir, 'mountinfo'), join(dir, 'fstab')];
  const mount = (...paths: string[]): void =>
    writeFileSync(mountTable, paths.map((path) => `30 1 8:16 / ${path} rw - ext4 /dev/sdb rw\n`).join(''));
  mount();
  Object.assign(host.deps, { state, mountTable, etc: dir, pause: () => {} });
  let deployments = 10;
  const stage = (fields: Partial<ServiceSpec>): string =>
    addServiceRelease(host.base, { v: 2, version: `3.0.${++deployments}`, ...fields });
  const install = async (release: string): Promise<string> => {
    await host.activate(release, `d-${++deployments}`);
    host.start();
    await host.commit(`d-${deployments}`);
    return release;
  };
  writeFiles(uploads, { 'a.png': 'a' });
  writeFiles(database, { PG_VERSION: '15' });
  const release = await install(stage({ data: ['uploads'], database: 'postgres' }));
  host.restart.mockClear();
  return {
    ...host,
    ...{ dir, state, uploads, database, release, mountTable, mount, stage, install },
    /** The next start records it. */
    mountForGood(path: string): void {
      mount(path);
      host.start();
      const sinceMs = Math.ceil(statSync(mountTable).ctimeMs);
      const known = readKnownData(knownDataFile(host.base));
      const dated = known.map((one) => (one.mount ? { ...one, mount: { ...one.mount, sinceMs } } : one));
      writeKnownData(knownDataFile(host.base), dated, host.deps.disk);
    },
    listInFstab: (path: string): void => writeFileSync(fstab, `# disks\nLABEL=data ${path}/ ext4 nofail 0 2\n`),
    missing: () => summariseMissingData(host.deps).missingData,
    check: (fields = {}) => applyRequest(host.deps, { verb: 'check-data', ...fields }),
  };
}
const createDataHost = async () => withData(await createHost());
type Host = Awaited<ReturnType<typeof createDataHost>>;

function copyOver(path: string): void {
  cpSync(path, `${path}.new`, { recursive: true });
  remove(path);
  renameSync(`${path}.new`, path);
}

/** The clock of a file system is coarse, so this waits until the copy is newer than the mount. */
function copyBack({ base }: Host, path: string): Promise<void> {
  const sinceMs = Math.max(...readKnownData(knownDataFile(base)).map(({ mount }) => mount?.sinceMs ?? 0));
  return vi.waitFor(() => {
    const probe = join(dirname(base), 'probe');
    writeFileSync(probe, '');
    expect(statSync(probe).ctimeMs).toBeGreaterThan(sinceMs);
    copyOver(path);
  });
}

describe('a service starts without an alarm', () => {
  it.each<[string, (host: Host) => unknown]>([
    ['the application has emptied its directory', ({ uploads }) => remove(join(uploads, 'a.png'))],
    [
      'the application has deleted its directory and made another',
      ({ uploads }) => [remove(uploads), mkdirSync(uploads)],
    ],
    [
      'the application is between deleting its directory and making another',
      ({ deps, uploads }) => {
        remove(uploads);
        // The change stays recent on a slow machine.
        utimesSync(dirname(uploads), new Date(), new Date(Date.now() + 60_000));
        deps.pause = () => mkdirSync(uploads);
      },
    ],
    ['the application has replaced its directory', ({ uploads }) => copyOver(uploads)],
    [
      'the application has emptied a mounted directory',
      (host) => [host.mountForGood(host.uploads), remove(join(host.uploads, 'a.png'))],
    ],
    ['the data was copied to another disk', (host) => [copyOver(host.state), host.mount(host.dir)]],
    [
      'the data was moved behind a link',
      ({ dir, uploads }) => [renameSync(uploads, join(dir, 'disk')), symlinkSync(join(dir, 'disk'), uploads)],
    ],
    [
      'the data was copied back to its mount point',
      async (host) => {
        host.mountForGood(host.uploads);
        host.mount();
        await copyBack(host, host.uploads);
      },
    ],
    [
      'an empty directory was copied back with the state directory',
      async (host) => {
        remove(join(host.uploads, 'a.png'));
        host.mountForGood(host.state);
        host.mount();
        await copyBack(host, host.state);
      },
    ],
    [
      'a directory was mounted on itself',
      (host) => {
        const system = '1 1 8:1 / / rw - ext4 /dev/sda rw\n';
        writeFileSync(host.mountTable, `${system}2 1 8:1 ${host.state} ${host.state} rw - ext4 /dev/sda rw\n`);
        Object.assign(host.deps, { clock: { ...host.deps.clock, wallIso: () => '2100-01-01T00:00:00.000Z' } });
        host.start();
        writeFileSync(host.mountTable, system);
      },
    ],
    [
      'the data was copied back, and /etc/fstab still has the volume',
      async (host) => {
        host.mountForGood(host.state);
        host.listInFstab(host.state);
        host.mount();
        await copyBack(host, host.database);
      },
    ],
    [
      'a volume was mounted on a directory that was empty at the stop',
      async (host) => {
        remove(join(host.uploads, 'a.png'));
        await applyRequest(host.deps, { verb: 'stop', updateId: 'd-90', epoch: 1 });
        host.mount(host.uploads);
        await applyRequest(host.deps, { verb: 'start', updateId: 'd-91', epoch: 1 });
      },
    ],
    ['the list is corrupt', ({ base }) => writeFileSync(knownDataFile(base), '{"directories":[1,{"path":')],
    ['the disk is full', (host) => [Object.assign(host.world, { full: true }), host.mount(host.state)]],
    ['a new release renames the directory', (host) => host.install(host.stage({ data: ['files'] }))],
    [
      'the user has deleted what the manifest no longer names, and a later release names it again',
      async (host) => {
        host.listInFstab(host.state);
        await host.install(host.v2);
        for (const path of [host.uploads, host.database]) remove(path);
        expect(host.start().why).toBe('');
        await host.install(host.release);
      },
    ],
  ])('if %s', async (_, change) => {
    const host = await createDataHost();
    await change(host);
    expect([host.start().why, host.missing()]).toEqual(['', undefined]);
  });
});

it('an empty volume that covers the files holds the service, until they are copied to it', async () => {
  const host = await createDataHost();
  host.mount(host.uploads);
  remove(join(host.uploads, 'a.png'));
  expect(host.start()).toMatchObject({ run: null, why: expect.stringContaining('unmount it') });
  expect(host.missing()).toEqual({ paths: [host.uploads], cover: host.uploads });
  writeFiles(host.uploads, { 'a.png': 'a' });
  expect(checkData(host.deps, host.release)).toBeNull();
});

it('outdated files below a mount point stay outdated when their mode or owner changes', async () => {
  const host = await createDataHost();
  const file = join(host.uploads, 'a.png');
  host.mountForGood(host.uploads);
  host.mount();
  const sinceMs = Math.ceil(statSync(host.mountTable).ctimeMs);
  await vi.waitFor(() => {
    chmodSync(file, 0o600);
    expect(statSync(file).ctimeMs).toBeGreaterThan(sinceMs);
  });
  expect(checkData(host.deps, host.release)).toEqual({ paths: [host.uploads], mount: host.uploads });
});

describe('a volume that is unmounted under the running service', () => {
  async function unmounted(host: Host, isRunning = true): Promise<Host> {
    host.mountForGood(host.uploads);
    host.deps.isRunning = () => isRunning;
    host.mount();
    await copyBack(host, host.uploads);
    writeFiles(host.uploads, { 'on-the-mount-point.png': 'b' });
    return host;
  }

  it.each<[string, (host: Host) => unknown]>([
    ['a check', (host) => host.check()],
    [
      'a stop',
      (host) => {
        host.restart.mockImplementation(async () => void Object.assign(host.deps, { isRunning: () => false }));
        return host.ask('stop', 'd-stop');
      },
    ],
    ['a crash', (host) => [Object.assign(host.deps, { isRunning: () => false }), host.start('itself')]],
  ])('stays missing after %s and a boot, until it is mounted again', async (_, notice) => {
    const host = await unmounted(await createDataHost());
    await notice(host);
    const rebooted = { ...host.deps, bootId: 'boot-2' };
    expect(checkData(rebooted, host.release)).toEqual({ paths: [host.uploads], cause: 'unmounted' });
    host.mount(host.uploads);
    expect(checkData(rebooted, host.release)).toBeNull();
    host.mount();
    expect(checkData(rebooted, host.release)).toBeNull();
  });

  it('holds the next start, until the operator accepts the data', async () => {
    const host = await unmounted(await createDataHost());
    await host.check();
    expect(host.start()).toMatchObject({ run: null, why: expect.stringContaining('unmounted while the service ran') });
    await host.check({ acceptEmpty: true });
    expect([host.start().why, host.missing()]).toEqual(['', undefined]);
  });

  it('is no alarm if systemctl had stopped the service', async () => {
    const host = await unmounted(await createDataHost(), false);
    expect([checkData(host.deps, host.release), host.start().why]).toEqual([null, '']);
  });

  it('is no alarm if the directory was mounted on itself', async () => {
    const host = await createDataHost();
    const system = '1 1 8:1 / / rw - ext4 /dev/sda rw\n';
    writeFileSync(host.mountTable, `${system}2 1 8:1 ${host.uploads} ${host.uploads} rw - ext4 /dev/sda rw\n`);
    host.start();
    host.deps.isRunning = () => true;
    writeFileSync(host.mountTable, system);
    expect(checkData(host.deps, host.release)).toBeNull();
  });
});

it('no save starts while the running service has other data than its path', async () => {
  const runStep = vi.fn().mockRejectedValue(new Error('the dump has begun'));
  const host = await withData(await createSnapshotHost({ repository: '/backups', password: 'secret' }, runStep));
  const { state, mountTable } = host;
  const mountTables = () => ({ state, host: readFileSync(mountTable, 'utf8'), processes: [], fstab: '' });
  Object.assign(host.conductor, { mountTable, mountTables, isRunning: () => true });
  host.mount(host.uploads);
  await expect(host.perform(host.save)).rejects.toThrow('was replaced while it runs');
  await expect(host.perform({ ...host.save, reason: 'migration' })).rejects.toThrow('was replaced while it runs');
  const localCopy = host.perform({ does: 'save-local', cluster: 'c1', nodeId: 'host1', keep: [] });
  await expect(localCopy).rejects.toThrow('was replaced while it runs');
  host.start();
  await expect(host.perform(host.save)).rejects.toThrow('the dump has begun');
});

describe('another disk in the place of a volume', () => {
  /** The time of creation counts only after a later change, and the clock of a file system is coarse. */
  const age = (dir: string): Promise<void> =>
    vi.waitFor(() => {
      utimesSync(dir, new Date(), new Date());
      expect(statSync(dir).ctimeMs).toBeGreaterThan(statSync(dir).birthtimeMs + 1);
    });

  async function replaced(volume: 'uploads' | 'state', entries: string[]): Promise<Host> {
    const host = await createDataHost();
    if (volume === 'state') {
      await host.install(host.v2);
      for (const path of [host.uploads, host.database]) remove(path);
      writeFiles(host.state, { 'shop.sqlite': '' });
    }
    await age(host[volume]);
    host.mountForGood(host[volume]);
    remove(host[volume]);
    for (const entry of entries) mkdirSync(join(host[volume], entry), { recursive: true });
    return host;
  }

  it.each(['uploads', 'state'] as const)('is missing data if it is blank (%s), until it has files', async (volume) => {
    const host = await replaced(volume, ['lost+found']);
    expect([host.start().run, host.missing()]).toEqual([null, { paths: [host[volume]], cause: 'blank' }]);
    await vi.waitFor(() => {
      writeFiles(host[volume], { 'a.png': 'a' });
      expect(host.start().why).toBe('');
    });
  });

  it('is missing data if its files are older than the volume, as below the source of a bind mount', async () => {
    const host = await createDataHost();
    const outdated = join(host.dir, 'outdated');
    await vi.waitFor(() => {
      rmSync(outdated, { recursive: true, force: true });
      writeFiles(outdated, { 'a.png': 'old' });
      expect(Math.floor(statSync(outdated).birthtimeMs)).toBeGreaterThan(statSync(host.uploads).birthtimeMs);
    });
    await age(host.uploads);
    host.mountForGood(host.uploads);
    remove(host.uploads);
    renameSync(outdated, host.uploads);
    expect([host.start().run, host.missing()]).toEqual([null, { paths: [host.uploads], mount: host.uploads }]);
  });

  it('is no alarm if it has the copy of emptied directories', async () => {
    expect((await replaced('uploads', ['2026/01'])).start().why).toBe('');
  });

  it('is not the emptied volume under a new device number', async () => {
    const host = await createDataHost();
    await age(host.uploads);
    host.mountForGood(host.uploads);
    remove(join(host.uploads, 'a.png'));
    writeFileSync(host.mountTable, `30 1 8:32 / ${host.uploads} rw - ext4 /dev/sdc rw\n`);
    expect(host.start().why).toBe('');
  });
});

describe('a service does not start', () => {
  it.each<[string, (host: Host) => unknown, 'uploads' | 'database']>([
    ['its directory is gone', ({ uploads }) => remove(uploads), 'uploads'],
    ['its database is gone', ({ database }) => remove(database), 'database'],
    ['its database is empty', ({ database }) => remove(join(database, 'PG_VERSION')), 'database'],
    [
      'its database is an empty volume',
      ({ database }) => [remove(join(database, 'PG_VERSION')), mkdirSync(join(database, 'lost+found'))],
      'database',
    ],
    [
      'its link leads nowhere',
      ({ dir, uploads }) => [remove(uploads), symlinkSync(join(dir, 'disk'), uploads)],
      'uploads',
    ],
    [
      'its directory is an empty mount point',
      (host) => [host.mountForGood(host.uploads), host.mount(), remove(join(host.uploads, 'a.png'))],
      'uploads',
    ],
    [
      'only the files are left from which a volume of /etc/fstab was filled',
      (host) => [host.mountForGood(host.uploads), host.listInFstab(host.uploads), host.mount()],
      'uploads',
    ],
    [
      'only the files are left from which a volume was filled that /etc/fstab does not list',
      (host) => [host.mountForGood(host.uploads), host.mount()],
      'uploads',
    ],
    ['only such a database is left', (host) => [host.mountForGood(host.database), host.mount()], 'database'],
    [
      'its database was empty before the first record',
      ({ base, database }) => [remove(knownDataFile(base)), remove(join(database, 'PG_VERSION'))],
      'database',
    ],
    [
      'its data vanishes after the first start with this package',
      (host) => [remove(knownDataFile(host.base)), host.start(), remove(host.uploads)],
      'uploads',
    ],
  ])('if %s', async (_, change, lost) => {
    const host = await createDataHost();
    change(host);
    expect(host.start()).toMatchObject({ run: null, why: expect.stringContaining(host[lost]) });
    expect(host.missing()?.paths).toEqual([host[lost]]);
    expect(isDatabaseMissing(host.deps, postgres)).toBe(lost === 'database');
  });
});

describe('a service that has only files in its state directory', () => {
  async function onVolume(files: string[]) {
    const host = await createDataHost();
    await host.install(host.v2);
    remove(host.state);
    mkdirSync(host.state);
    for (const file of files) writeFiles(join(host.state, dirname(file)), { [basename(file)]: '' });
    host.mountForGood(host.dir);
    return host;
  }
  const empty = ({ state }: Host): unknown => [remove(state), mkdirSync(state)];

  it('waits for its volume, unless the operator accepts empty data', async () => {
    const host = await onVolume(['db/shop.sqlite']);
    host.mount();
    empty(host);
    writeFiles(join(host.state, '.claudecluster-bytecode'), { 'a.pyc': '' });
    expect([host.start().run, host.missing()?.paths]).toEqual([null, [host.state]]);
    await host.check({ acceptEmpty: true });
    expect(host.start().why).toBe('');
  });

  it('does not start on the files from which its volume was filled, until they are copied back', async () => {
    const host = await onVolume(['shop.sqlite']);
    host.mount();
    expect([host.start().run, host.missing()]).toEqual([null, { paths: [host.state], mount: host.dir }]);
    await copyBack(host, host.state);
    expect([host.start().why, host.missing()]).toEqual(['', undefined]);
  });

  it.each<[string, (host: Host) => unknown]>([
    ['it has deleted its files', empty],
    ['its directory was deleted', ({ state }) => remove(state)],
    ['it had deleted its files before the volume went', (host) => [empty(host), host.start(), host.mount()]],
    [
      'its files were deleted on the root disk',
      async (host) => {
        host.mount();
        await copyBack(host, host.state);
        host.start();
        empty(host);
      },
    ],
  ])('starts if %s', async (_, change) => {
    const host = await onVolume(['shop.sqlite']);
    await change(host);
    expect([host.start().why, host.missing()]).toEqual(['', undefined]);
  });

  it('is not watched on the root disk', async () => {
    const host = await onVolume(['shop.sqlite']);
    host.mount();
    await copyBack(host, host.state);
    host.start();
    expect(readKnownData(knownDataFile(host.base))).toEqual([]);
  });

  it('starts without its volume if it had only caches there', async () => {
    const caches = ['.npm/_logs/a.log', '.cache/a', 'app/tmp/a', 'app.pid', '.claudecluster-job.json', '.psql_history'];
    const host = await onVolume(caches);
    host.listInFstab(host.dir);
    host.mount();
    empty(host);
    expect([host.start().why, host.missing()]).toEqual(['', undefined]);
  });
});

it('without its volume, a release does not start that names a part of the missing directory', async () => {
  const host = await createDataHost();
  await host.install(host.stage({ data: ['uploads/small'] }));
  writeFiles(join(host.uploads, 'small'), {});
  host.mountForGood(host.uploads);
  host.listInFstab(host.uploads);
  host.mount();
  remove(host.uploads);
  const lacks = (path: string) => checkData(host.deps, host.stage({ data: [path] })) !== null;
  expect(['uploads/small/2026', 'uploads/large', 'files'].map(lacks)).toEqual([true, true, false]);
});

it('without its volume, a service gets no start, job or deployment, and it starts when the volume is back', async () => {
  const host = await createDataHost();
  const { dir, state, release, deps } = host;
  host.listInFstab(state);
  renameSync(state, join(dir, 'volume'));
  const { why } = host.start();
  for (const words of [`mount its volume on ${state}`, 'snapshots restore shop', 'start shop --accept-empty-data'])
    expect(why).toContain(words);
  expect(host.missing()).toEqual({ paths: [host.database, host.uploads], mount: state });
  expect(() => prepareCommand(deps, release, '')).toThrow('the data of shop is missing');
  await expect(host.ask('start', 'd-start')).rejects.toThrow('is missing');
  await expect(host.activate(host.stage({ data: ['uploads'] }), 'd-next')).rejects.toThrow('is missing');
  const spec = { data: ['uploads'], dataDirectories: ['uploads/small'] };
  createData(state, spec, releasePath(host.base, release), vanishedData(host.base, state, spec));
  await host.check();
  expect([existsSync(state), host.restart.mock.calls.length]).toEqual([false, 0]);

  renameSync(join(dir, 'volume'), state);
  await host.check();
  expect([host.restart.mock.calls.length, host.start().why, host.missing()]).toEqual([1, '', undefined]);
  await host.check();
  expect(host.restart).toHaveBeenCalledOnce();
});

it('a database that the manifest no longer names is missing if its volume is', async () => {
  const host = await createDataHost();
  await host.install(host.v2);
  host.mountForGood(host.state);
  host.listInFstab(host.state);
  host.mount();
  remove(host.state);
  expect([host.start().run, host.missing()?.paths]).toEqual([null, [host.database]]);
});

it('data that vanishes during a trial does not count against the release', async () => {
  const host = await createDataHost();
  await host.activate(host.stage({ data: ['uploads'] }), 'd-next');
  host.start();
  remove(host.uploads);
  expect(host.start('itself')).toMatchObject({ release: host.release, run: null });
  expect(host.view().lastRollback?.excuse?.seen).toContain(host.uploads);
});

it('a link that explains a failed trial excuses the release', async () => {
  const host = await createDataHost();
  host.world.facts.volumeProblem = { seen: 'uploads is a link', next: 'use a mount' };
  await host.activate(host.stage({ data: ['uploads'] }), 'd-next');
  host.start();
  for (let crash = 0; crash < 3; crash += 1) host.start('itself');
  expect(host.view().lastRollback?.excuse?.seen).toBe('uploads is a link');
});

it.each([
  ['touch: uploads/a: Permission denied', 'foreign files'],
  ['TypeError: undefined is not a function', undefined],
])("another user's files excuse a failed trial only if it was denied access: %s", async (line, excuse) => {
  const host = await createDataHost();
  host.world.facts.volumeProblem = { seen: 'foreign files', next: 'run chown', needsDenial: true };
  host.deps.unit.logTail = () => [line];
  await host.activate(host.stage({ data: ['uploads'] }), 'd-next');
  host.start();
  for (let crash = 0; crash < 3; crash += 1) host.start('itself');
  expect(host.view().lastRollback?.excuse?.seen).toBe(excuse);
});

it('no restart or deployment stops a process whose successor could not start behind a link', async () => {
  const host = await createDataHost();
  host.world.facts.volumeProblem = { seen: 'uploads is a link', next: 'use a mount', preventsStart: true };
  await expect(host.ask('restart', 'd-restart')).rejects.toThrow('uploads is a link');
  await expect(host.activate(host.v2, 'd-next')).rejects.toThrow('uploads is a link');
  expect(host.restart).not.toHaveBeenCalled();
});

it('accepting empty data forgets only what is missing, and only once', async () => {
  const host = await createDataHost();
  remove(host.uploads);
  acceptEmptyData(host.deps);
  expect(readKnownData(knownDataFile(host.base))).toEqual([{ path: '.claudecluster-postgres' }]);
  expect(host.start().why).toBe('');
  remove(host.database);
  host.start();
  expect(host.missing()?.paths).toEqual([host.database]);
});

it('the removal of a service does not forget its missing data before the last save', async () => {
  const host = await createDataHost();
  remove(host.uploads);
  await host.install(emptyRelease);
  expect(checkData(host.deps, host.release)?.paths).toEqual([host.uploads]);
});

it('missing data is not saved, a restore ends the alarm, and an undo brings it back', async () => {
  const runStep = vi.fn();
  const host = await withData(await createSnapshotHost({ repository: '/backups', password: 'secret' }, runStep));
  const { conductor, uploads } = host;
  remove(uploads);
  await expect(host.perform(host.save)).rejects.toThrow(uploads);
  expect(runStep).not.toHaveBeenCalled();

  const aside = '0123456789abcdef';
  const restored = join(conductor.store, aside, 'state');
  // The snapshot excludes the uploads.
  writeFiles(rootOf(postgres, restored), { PG_VERSION: '15' });
  writeFileSync(join(conductor.store, aside, 'restored'), String(statSync(restored, { bigint: true }).ino));
  await host.stopService();
  const lacksAfter = async (to: 'restored' | 'replaced') => {
    await host.perform({ does: 'swap', aside, to });
    return checkData(host.deps, host.release)?.paths;
  };
  expect(await lacksAfter('replaced')).toEqual([uploads]);
  expect([await lacksAfter('restored'), await lacksAfter('restored')]).toEqual([undefined, undefined]);
  // An undo begins with a swap that exchanges nothing, and may end there.
  renameSync(host.database, `${host.database}.away`);
  expect(await lacksAfter('restored')).toEqual([host.database]);
  renameSync(`${host.database}.away`, host.database);
  expect(await lacksAfter('replaced')).toEqual([uploads]);
});

it('a finding of an earlier boot is not reported', async () => {
  const host = await createDataHost();
  remove(host.uploads);
  host.start();
  expect(summariseMissingData({ ...host.deps, bootId: 'boot-2' })).toEqual({});
});

it('no slot or replica starts without the data, and both start when it is back', async () => {
  const fields = { data: ['uploads'], processes: { worker: processSpec() } };
  const host = await createSlotHost(fields);
  const state = join(dirname(host.base), 'state');
  const check = () => applyRequest(host.deps, { verb: 'check-data' }).then(host.runRestarts);
  Object.assign(host.deps, { state, pause: () => {} });
  writeFiles(join(dataRoot(state), 'uploads'), {});
  await check();
  const before = host.running();
  renameSync(state, `${state}.away`);
  await expect(host.startBeside(host.add('c', fields), 'd-c')).rejects.toThrow('is missing');
  for (const name of [...host.apps.keys()]) host.crash(name);
  await host.runRestarts();
  expect([before.length, host.running()]).toEqual([2, []]);
  renameSync(`${state}.away`, state);
  await check();
  expect(host.running()).toEqual(before);
});

it('data that vanishes during the dump is neither uploaded nor rehearsed', async () => {
  const runStep = vi.fn();
  const host = await withData(await createSnapshotHost({ repository: '/backups', password: 'secret' }, runStep));
  runStep.mockImplementationOnce(async () => {
    remove(host.uploads);
    return { dumps: { sqlite: [] }, leaveOut: [] };
  });
  await expect(host.perform(host.save)).rejects.toThrow(host.uploads);
  const rehearsal = host.perform({ does: 'rehearse', release: host.release, secrets: '', domains: [] });
  await expect(rehearsal).rejects.toThrow(host.uploads);
  expect(runStep).toHaveBeenCalledOnce();
});
