/**
 * Keeps the space that an operator needs to clean up a full disk (design/hosts.md). An application that keeps writing
 * takes every freed block at once. So the blocks belong to the files that will need them, and are not freed first.
 */
import { execFile } from 'node:child_process';
import { linkSync, renameSync, rmSync, statfsSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { type Disk, isDiskFull, makeDir, namesIn, orElse, quietly, unsyncedDisk } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { asClusterError } from '../../errors.ts';
import type { QueueRequest } from '../../guard/service/requests/host-request.ts';
import type { Logger } from '../../ports/logger.ts';
import { auditFiles } from '../audit/files.ts';

export interface SpareSpace {
  /** On a full disk, each file that it creates uses up a spare file. */
  disk: Disk;
  /** The same for one lock at a time, which uses up nothing. */
  lockDisk: Disk;
  /** Deletes a spare file if the disk is full, for a writer that cannot use `disk`. Never throws. */
  makeRoom(): void;
  /** The same for an etcd that has exited. It may fail all night, so it leaves half of the files to the operator. */
  makeRoomForStore(): void;
  /** Replaces what was used, if the disk has room for that. Never rejects. */
  refill(): Promise<void>;
}

export interface SpareSpaceDeps {
  /** The directory that the daemon writes. */
  own: string;
  /** etcd's data directory, which need not exist. */
  etcd: string;
  logger: Pick<Logger, 'warn'>;
}

const mebibyte = 1024 ** 2;
export const spareFiles = 48;
/** A request needs one block. The rest is freed for what the request starts, such as the overlay of an image. */
const spareBytes = 128 * 1024;
/** About 2,500 lines. */
const auditAheadBytes = mebibyte;
/** etcd allocates its own log ahead, but not its database. */
const storeAheadBytes = 8 * mebibyte;
/** With less free space, a refill would take back what was freed for a cleanup. */
const refillAbove = { bytes: 64 * mebibyte, inodes: 4 * spareFiles };
const fullBelow = { bytes: spareBytes, inodes: 8 };

function hasFree(path: string, wanted: { bytes: number; inodes: number }): boolean {
  const { bavail, bsize, files, ffree } = statfsSync(path);
  return bavail * bsize >= wanted.bytes && (files === 0 || ffree >= wanted.inodes);
}

/** Whether the disk of `path` is too full for even a few small files. Never throws. */
export const isFullAt = (path: string): boolean => orElse(() => !hasFree(path, fullBelow), false);

/** Only a person causes these requests. One that the daemon or the leader repeats would use up the spare files. */
export function mayFreeSpace(request: QueueRequest): boolean {
  if (request.verb === 'start-snapshot-task') return ['discard', 'discard-database'].includes(request.task.does);
  return request.verb === 'start-one-off';
}

/** Needs no new block. */
function overwrite(path: string, text: string | Uint8Array): void {
  writeFileSync(path, text, { flag: 'r+' });
  truncateSync(path, Buffer.byteLength(text));
}

export function createSpareSpace({ own, etcd, logger }: SpareSpaceDeps): SpareSpace {
  const { data, audit } = nodePaths(own);
  const dir = join(data, 'spare');
  const lockFile = join(data, 'spare.lock');
  const allocateAhead = createAllocator();
  let isRefilling = false;
  let lastProblem = '';

  const spareAbove = (kept: number): string | undefined => {
    const name = namesIn(dir)[kept];
    return name && join(dir, name);
  };
  const makeRoom = (kept: number): void => {
    const spare = isFullAt(own) && spareAbove(kept);
    if (spare) quietly(() => rmSync(spare));
  };
  const useSpare = (path: string, text: string | Uint8Array): boolean => {
    const spare = spareAbove(0);
    if (spare === undefined) return false;
    overwrite(spare, text);
    renameSync(spare, path);
    return true;
  };
  const useLockFile = (path: string, text: string | Uint8Array): boolean => {
    // A daemon that was killed may have left it linked as the lock, which would then name this process as its holder.
    if (statSync(lockFile, { throwIfNoEntry: false })?.nlink !== 1) return useSpare(path, text);
    overwrite(lockFile, text);
    linkSync(lockFile, path);
    return true;
  };
  const diskWith = (createOnFullDisk: typeof useSpare): Disk => ({
    ...unsyncedDisk,
    create(path, text, mode) {
      try {
        unsyncedDisk.create(path, text, mode);
      } catch (thrown) {
        if (!isDiskFull(thrown)) throw thrown;
        rmSync(path, { force: true });
        if (!createOnFullDisk(path, text)) throw thrown;
      }
    },
  });

  const refillFiles = (): void => {
    if (!hasFree(own, refillAbove)) return;
    makeDir(dir);
    for (let number = 0; number < spareFiles; number += 1) replaceUnlessWhole(join(dir, `${number}`), spareBytes);
    replaceUnlessWhole(lockFile, 1);
  };
  return {
    disk: diskWith(useSpare),
    lockDisk: diskWith(useLockFile),
    makeRoom: () => makeRoom(0),
    makeRoomForStore: () => makeRoom(spareFiles / 2),
    async refill() {
      if (isRefilling) return;
      isRefilling = true;
      try {
        refillFiles();
        await allocateAhead('audit', (await auditFiles(audit)).at(-1)?.path, auditAheadBytes);
        await allocateAhead('store', join(etcd, 'member/snap/db'), storeAheadBytes);
      } catch (thrown) {
        const seen = asClusterError(thrown).message;
        if (seen !== lastProblem)
          logger.warn({ seen }, 'cannot keep spare space; a full disk may need root to clean it up');
        lastProblem = seen;
      }
      isRefilling = false;
    },
  };
}

/** A power cut may have left the file empty. */
function replaceUnlessWhole(path: string, bytes: number): void {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats !== undefined && stats.size >= bytes && stats.nlink === 1) return;
  rmSync(path, { force: true });
  writeFileSync(path, Buffer.alloc(bytes), { mode: 0o600 });
}

/**
 * The function gives a file blocks beyond its end, and changes neither its size nor its content. It throws once for each
 * allocation that fails, as on a file system without that feature.
 */
function createAllocator(): (purpose: string, path: string | undefined, aheadBytes: number) => Promise<void> {
  const allocated = new Map<string, { file: string; bytes: number }>();
  return async (purpose, path, aheadBytes) => {
    const stats = path === undefined ? undefined : statSync(path, { throwIfNoEntry: false });
    if (path === undefined || stats === undefined) return;
    const file = `${path} ${stats.ino}`;
    const last = allocated.get(purpose);
    if (last?.file === file && last.bytes >= stats.size + aheadBytes / 2) return;
    if (!hasFree(dirname(path), refillAbove)) return;
    const bytes = stats.size + aheadBytes;
    allocated.set(purpose, { file, bytes });
    // Node.js has no call for that.
    await promisify(execFile)('fallocate', ['--keep-size', '--length', `${bytes}`, path]);
  };
}
