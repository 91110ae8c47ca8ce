/** Each test fills a small file system of its own. */
import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, linkSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { writeTextAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { createAudit } from '../audit/audit.ts';
import { checkAudit } from '../audit/check.ts';
import { createSpareSpace, spareFiles } from './spare.ts';

async function setUp(fileBytes = 2_000_000) {
  const own = tempDir('spare');
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=96m,nr_inodes=400', 'spare', own]);
  onTestFinished(() => {
    execFileSync('umount', ['--lazy', own]);
    removeDir(own);
  });
  const { data, run, audit: dir, auditLock: lock } = nodePaths(own);
  const etcd = join(data, 'etcd');
  const store = join(etcd, 'member/snap/db');
  const filler = join(own, 'filler');
  for (const one of [join(store, '..'), run, filler]) mkdirSync(one, { recursive: true });
  writeFileSync(store, 'pages');
  const logger = { warn: vi.fn() };
  const spare = createSpareSpace({ own, etcd, logger });
  const audit = createAudit({ dir, lock, fileBytes, files: 3, clock: systemClock, logger, spare });
  const log = (who = 'operator/ann'): Promise<void> =>
    audit.write({ who, fingerprint: '', peer: '', method: 'Run', what: 'rm '.repeat(500), outcome: 'begun' });
  await log();
  await spare.refill();
  const inFiller = (script: string): unknown => spawnSync('sh', ['-c', script], { cwd: filler });
  return {
    ...{ own, dir, lock, store, spare, log, logger },
    fill: () => inFiller('cat /dev/zero >> bytes'),
    fillInodes: () => inFiller('touch $(seq 400)'),
    empty: () => inFiller('rm ./*'),
    left: (): number => readdirSync(join(data, 'spare')).length,
  };
}

describe('on a full disk', { tags: 'root' }, () => {
  it('the audit log takes the lines of people without a rotation, although every freed block is taken', async () => {
    const { dir, log, fill, left } = await setUp(3_000);
    for (let line = 0; line < 10; line += 1) {
      fill();
      await log();
    }
    await expect(log('node/n1')).rejects.toThrow('cannot write its audit log');
    expect(await checkAudit(dir, [])).toMatchObject({ first: 1, last: { seq: 11 }, torn: 0, broken: null });
    expect(left()).toBe(spareFiles);
  });

  it('the audit log continues after a daemon was killed with its lock', async () => {
    const { own, dir, lock, log, fill } = await setUp();
    linkSync(join(own, 'data/spare.lock'), lock);
    fill();
    await log();
    expect(await checkAudit(dir, [])).toMatchObject({ last: { seq: 2 }, broken: null });
  });

  it("the store's file grows, and has kept its size and content", async () => {
    const { store, fill, logger } = await setUp();
    fill();
    expect(readFileSync(store, 'utf8')).toBe('pages');
    appendFileSync(store, Buffer.alloc(4_000_000));
    expect(logger.warn).not.toHaveBeenCalled();
  });

  it.each(['fill', 'fillInodes'] as const)(
    'each request takes a spare file, also the second time (%s)',
    async (how) => {
      const disk = await setUp();
      const { own, spare, left } = disk;
      const request = (): void => writeTextAtomic(join(own, 'request'), 'run', spare.disk);
      for (let time = 0; time < 2; time += 1) {
        disk[how]();
        request();
        expect([readFileSync(join(own, 'request'), 'utf8'), left()]).toEqual(['run', spareFiles - 1]);
        await spare.refill();
        expect(left()).toBe(spareFiles - 1);
        disk.empty();
        await spare.refill();
        expect(left()).toBe(spareFiles);
      }
      rmSync(join(own, 'data/spare'), { recursive: true });
      disk[how]();
      expect(request).toThrow('ENOSPC');
    },
  );

  it('an etcd that keeps failing leaves half of the spare files to the operator', async () => {
    const { spare, fill, left } = await setUp();
    spare.makeRoomForStore();
    expect(left()).toBe(spareFiles);
    for (let exit = 0; exit < spareFiles; exit += 1) {
      fill();
      spare.makeRoomForStore();
    }
    expect(left()).toBe(spareFiles / 2);
  });
});
