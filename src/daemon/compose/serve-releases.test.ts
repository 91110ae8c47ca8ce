import { cpSync, existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { makeRelease } from '../../../test/support/minimal-releases.ts';
import { person, ringOf } from '../../../test/support/signing.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { NodeConfig } from '../../config/node.ts';
import { defaultPushBytesMax } from '../../release/disk-space.ts';
import { trustKeys } from '../../release/signed/admit.ts';
import { partialPath } from '../../release/store.ts';
import { composeReleases } from './serve-releases.ts';

const hash = 'a'.repeat(64);
let base: string;
beforeEach(() => {
  base = tempDir('compose-releases');
  mkdirSync(join(base, 'run'));
  mkdirSync(join(base, 'releases'));
});
afterEach(() => removeDir(base));

const bounds = (change: { diskReserveBytes?: number; pushBytesMax?: number; releases?: NodeConfig['releases'] }) => ({
  base,
  own: base,
  diskReserveBytes: 0,
  pushBytesMax: defaultPushBytesMax,
  releases: { require: 'none' } as const,
  ...change,
});
/** A sender that sends nothing after it is accepted. */
const push = (change: Parameters<typeof bounds>[0]) =>
  composeReleases(bounds(change)).serve({
    base,
    hash,
    direction: 'push',
    capabilities: 'LsfxCIvu',
    input: new PassThrough(),
    output: new PassThrough(),
    signal: AbortSignal.timeout(3_000),
  });
function arrived(bytes: number): void {
  mkdirSync(partialPath(base, hash));
  writeFileSync(join(partialPath(base, hash), 'large'), Buffer.alloc(bytes));
}

describe('a push of a release', () => {
  it('is refused if it would use the disk reserve', async () => {
    const { exitCode, stderr } = await push({ diskReserveBytes: Number.MAX_SAFE_INTEGER });
    expect(exitCode).not.toBe(0);
    expect(stderr).toContain('"code":"disk"');
    expect(existsSync(partialPath(base, hash))).toBe(false);
  });

  it('is aborted and removed when it exceeds pushBytesMax', async () => {
    arrived(20_000);
    const { exitCode, stderr } = await push({ pushBytesMax: 10_000 });
    expect(exitCode).not.toBe(0);
    expect(stderr).toContain('at most 10000 bytes (pushBytesMax)');
    expect(existsSync(partialPath(base, hash))).toBe(false);
  });

  it('is checked against pushBytesMax again when it is complete', async () => {
    arrived(20_000);
    await expect(composeReleases(bounds({ pushBytesMax: 10_000 })).finishPush(hash)).rejects.toMatchObject({
      code: 'refused',
      detail: { wanted: 'at most 10000 bytes (pushBytesMax)' },
    });
    expect(existsSync(partialPath(base, hash))).toBe(false);
  });

  it('is refused with instructions if it lacks a required signature', async () => {
    const dir = join(base, 'build');
    const unsigned = await makeRelease(dir);
    cpSync(dir, partialPath(base, unsigned), { recursive: true });
    trustKeys(base, ringOf([person('ann')], 1));
    const { finishPush } = composeReleases(bounds({ releases: { require: 'signed' } }));
    await expect(finishPush(unsigned)).rejects.toMatchObject({
      code: 'refused',
      message: expect.stringContaining('is not signed'),
      detail: { next: expect.stringContaining('claudecluster releases sign') },
    });
    expect(readdirSync(join(base, 'releases'))).toEqual([]);
    cpSync(dir, partialPath(base, unsigned), { recursive: true });
    await composeReleases(bounds({})).finishPush(unsigned);
  });

  it('is limited by a disk reserve that the node reports to preflight', async () => {
    expect((await composeReleases(bounds({ diskReserveBytes: 7 })).diskSpace()).reserveBytes).toBe(7);
  });
});
