import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { ClusterError } from '../errors.ts';
import {
  bytesOfTree,
  defaultReserveBytes,
  diskSpaceError,
  inodesOfTree,
  pushLimitError,
  readDiskSpace,
  withPeriodicCheck,
} from './disk-space.ts';

const GiB = 1024 ** 3;
let dir: string;
beforeEach(() => {
  dir = tempDir('room');
});
afterEach(() => removeDir(dir));

describe('the disk reserve', () => {
  it('equals the etcd quota, or a tenth of a small disk', () => {
    expect(defaultReserveBytes(200 * GiB)).toBe(2 * GiB);
    expect(defaultReserveBytes(10 * GiB)).toBe(GiB);
    expect(defaultReserveBytes(0)).toBe(0);
  });

  it('refuses a release that does not fit, with a remedy', async () => {
    const diskSpace = { freeBytes: 100, reserveBytes: 60, freeInodes: null, reserveInodes: 0 };
    expect(diskSpaceError(diskSpace, 40, 1_000)).toBeNull();
    expect(diskSpaceError(diskSpace, 41)).toMatchObject({
      code: 'disk',
      detail: {
        seen: '100 bytes free',
        wanted: expect.stringContaining('60 bytes'),
        next: expect.stringContaining('free up disk space'),
      },
    });
  });

  it('also covers inodes if the file system limits them', async () => {
    const diskSpace = { freeBytes: 100, reserveBytes: 0, freeInodes: 3_000, reserveInodes: 300 };
    expect(diskSpaceError(diskSpace, 1, 2_700)).toBeNull();
    expect(diskSpaceError(diskSpace, 1, 2_701)).toMatchObject({
      code: 'disk',
      message: expect.stringContaining('inodes'),
      detail: { seen: '3000 inodes free', wanted: expect.stringContaining('300 inodes'), next: expect.any(String) },
    });
    mkdirSync(join(dir, 'sub'));
    writeFileSync(join(dir, 'sub/file'), '');
    expect([await inodesOfTree(dir), await inodesOfTree(join(dir, 'nowhere'))]).toEqual([3, 1]);
  });

  it('comes from the configuration, or else from the disk size', async () => {
    expect((await readDiskSpace(dir, 7)).reserveBytes).toBe(7);
    expect((await readDiskSpace(dir)).reserveBytes).toBeGreaterThan(0);
    await expect(readDiskSpace(join(dir, 'nowhere'))).rejects.toMatchObject({ code: 'disk' });
  });
});

describe('the size limit of a push', () => {
  it('counts a minimum size for every entry', async () => {
    mkdirSync(join(dir, 'sub'));
    writeFileSync(join(dir, 'sub/large'), Buffer.alloc(10_000));
    writeFileSync(join(dir, 'empty'), '');
    symlinkSync('empty', join(dir, 'link'));
    expect(await bytesOfTree(dir)).toBe(4096 + 10_000 + 4096 + 4096);
    expect(await bytesOfTree(join(dir, 'nowhere'))).toBe(0);
  });

  it('reports the size, the limit and a remedy', () => {
    expect(pushLimitError(10, 10)).toBeNull();
    expect(pushLimitError(11, 10)).toMatchObject({
      code: 'refused',
      detail: { seen: '11 bytes so far', wanted: expect.stringContaining('10 bytes'), next: expect.any(String) },
    });
  });
});

describe('work with a periodic disk check', () => {
  const reason = new ClusterError('disk', 'full');
  const untilAborted = (signal: AbortSignal): Promise<string> =>
    new Promise((done) => signal.addEventListener('abort', () => done('ended')));

  it('is aborted and fails with the error of the check, even if the work did not throw', async () => {
    await expect(withPeriodicCheck(undefined, async () => reason, untilAborted)).rejects.toBe(reason);
  });

  it("is aborted by the caller's signal, even one that was aborted earlier", async () => {
    const caller = new AbortController();
    const working = withPeriodicCheck(caller.signal, async () => null, untilAborted);
    caller.abort();
    expect(await working).toBe('ended');
    expect(
      await withPeriodicCheck(
        caller.signal,
        async () => null,
        async (signal) => signal.aborted,
      ),
    ).toBe(true);
  });

  it('continues if the check fails, and throws its own error', async () => {
    const blind = (): Promise<never> => Promise.reject(new Error('cannot ask'));
    expect(await withPeriodicCheck(undefined, blind, async () => 'done')).toBe('done');
    const failing = async (): Promise<never> => {
      throw new Error('its own');
    };
    await expect(withPeriodicCheck(undefined, blind, failing)).rejects.toThrow('its own');
  });
});
