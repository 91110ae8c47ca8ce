import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { makeRelease } from '../../../test/support/minimal-releases.ts';
import { person, ringOf, signDirectory } from '../../../test/support/signing.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { nodePaths } from '../../base/paths.ts';
import type { Transfer } from '../../ports/transfer.ts';
import { noteCommitted } from '../committed.ts';
import { installPartial } from '../install.ts';
import { stageRelease } from '../stage.ts';
import { partialPath, releasePath } from '../store.ts';
import { createAdmit, isRevoked, trustedKeys, trustKeys } from './admit.ts';
import { type KeyRing, readKeys } from './keys.ts';

const ann = person('ann');
const bob = person('bob');
const first = ringOf([ann], 1);
const refused = (words: string) => ({ code: 'refused', message: expect.stringContaining(words) });

let base: string;
beforeEach(() => {
  base = tempDir('admit');
  mkdirSync(join(base, 'releases'));
  trustKeys(base, first);
});
afterEach(() => removeDir(base));

const admit = (keeps = true) => createAdmit({ base, required: true, keeps });
/** A received build, signed or unsigned. The same text yields the same build. */
async function arrive(
  text: string,
  sign?: { ring?: KeyRing; by?: (typeof ann)[]; serial?: number; nowMs?: number },
): Promise<string> {
  const dir = join(base, 'arriving');
  const hash = await makeRelease(dir, { text });
  if (sign) {
    const { ring = first, by = [ann], ...more } = sign;
    signDirectory(dir, ring, by, more);
  }
  rmSync(partialPath(base, hash), { recursive: true, force: true });
  renameSync(dir, partialPath(base, hash));
  return hash;
}
const install = (hash: string) => installPartial(base, hash, { admit: admit() });
async function committed(text: string, sign?: Parameters<typeof arrive>[1]): Promise<string> {
  const hash = await arrive(text, sign);
  await installPartial(base, hash);
  noteCommitted(base, hash, '2026-03-01T12:00:00Z');
  return hash;
}

describe('a node that requires signatures', () => {
  it('installs only signed releases', async () => {
    await expect(install(await arrive('a'))).rejects.toMatchObject(refused('is not signed'));
    const { release } = await install(await arrive('b', {}));
    await expect(admit()(release.path, release.hash)).resolves.toBe('signed');
  });

  it('stages nothing unsigned, and runs none of it', async () => {
    const from = join(base, 'on another node');
    const ran = join(base, 'ran');
    const hash = await makeRelease(from, { 'index.js': `require('fs').writeFileSync(${JSON.stringify(ran)}, '')` });
    const pull = async ({ into }: { into: string }) => {
      cpSync(from, into, { recursive: true });
      return { bytesTransferred: 1 };
    };
    const channel = {
      openPipe: () => expect.unreachable(),
      transfer: { pull } as unknown as Transfer,
      reserveBytes: 0,
    };
    const stage = () => stageRelease({ base, hash, admit: admit(), ...channel });
    await expect(stage()).rejects.toMatchObject(refused('is not signed'));
    expect([existsSync(ran), readdirSync(join(base, 'releases'))]).toEqual([false, []]);
    signDirectory(from, first, [ann]);
    await expect(stage()).resolves.toMatchObject({ alreadyThere: false });
    expect(existsSync(ran)).toBe(true);
  });

  it('refuses new releases while it trusts no keys, with a remedy', async () => {
    rmSync(nodePaths(base).trustedKeys);
    await expect(install(await arrive('a', {}))).rejects.toMatchObject({
      ...refused('no keys are trusted yet'),
      detail: { next: expect.stringContaining('claudecluster keys trust') },
    });
  });

  it('refuses a serial below the committed one, except for previously committed releases', async () => {
    const old = await committed('old', { serial: 5 });
    await committed('new', { serial: 6 });
    await expect(install(await arrive('older', { serial: 5 }))).rejects.toMatchObject(refused('is older than'));
    await expect(admit()(releasePath(base, old), old)).resolves.toBe('known');
  });

  it('can roll back to an unsigned release that ran before, and accepts a signed copy of it', async () => {
    const hash = await committed('unsigned');
    await expect(admit()(releasePath(base, hash), hash)).resolves.toBe('known');
    await install(await arrive('unsigned', {}));
    await expect(admit()(releasePath(base, hash), hash)).resolves.toBe('signed');
  });

  it('exempts the installed release, but not a release on trial', async () => {
    const [runs, tried] = [await arrive('runs'), await arrive('tried')];
    for (const hash of [runs, tried]) await installPartial(base, hash);
    const { dist, distBak, trial } = nodePaths(base);
    symlinkSync(join('releases', runs), dist);
    await expect(admit()(releasePath(base, runs), runs)).resolves.toBe('known');
    rmSync(dist);
    symlinkSync(join('releases', tried), dist);
    symlinkSync(join('releases', runs), distBak);
    writeFileSync(trial, '{}');
    await expect(admit()(releasePath(base, tried), tried)).rejects.toMatchObject(refused('is not signed'));
    await expect(admit()(releasePath(base, runs), runs)).resolves.toBe('known');
  });

  it('refuses a revoked release even if it was committed', async () => {
    const bad = await committed('bad', { serial: 9 });
    trustKeys(base, ringOf([ann], 1, { before: first, revoked: [bad] }));
    await expect(admit()(releasePath(base, bad), bad)).rejects.toMatchObject(refused('is revoked'));
    expect([isRevoked(base, bad), isRevoked(base, 'c'.repeat(64))]).toEqual([true, false]);
    // Its serial does not block other releases either.
    await install(await arrive('good', { serial: 1 }));
  });
});

describe('rotated signing keys', () => {
  const second = ringOf([bob], 1, { before: first, signers: [ann, bob] });

  it('arrive with a release that they signed, and replace the old keys', async () => {
    await install(await arrive('by bob', { ring: second, by: [bob] }));
    expect(readKeys(trustedKeys(base) ?? { text: '', signatures: [] })).toMatchObject({ version: 2 });
    await expect(install(await arrive('by ann', {}))).rejects.toMatchObject(refused('signed by too few'));
  });

  it('do not allow a replay: serials committed under the old keys still count', async () => {
    const { release } = await install(await arrive('now', { serial: 5 }));
    noteCommitted(base, release.hash, '2026-03-01T12:00:00Z');
    await expect(install(await arrive('older', { ring: second, by: [bob], serial: 4 }))).rejects.toMatchObject(
      refused('is older than'),
    );
    await install(await arrive('newer', { ring: second, by: [bob], serial: 6 }));
  });

  it('leave the recorded serials world-readable, regardless of the umask', async () => {
    const before = process.umask(0o077);
    try {
      await install(await arrive('signed', {}));
    } finally {
      process.umask(before);
    }
    expect(statSync(nodePaths(base).signedSerials).mode & 0o777).toBe(0o644);
  });

  it('are trusted but not saved by a process without write access', async () => {
    const before = readFileSync(nodePaths(base).trustedKeys, 'utf8');
    const hash = await arrive('by bob', { ring: second, by: [bob] });
    await expect(admit(false)(partialPath(base, hash), hash)).resolves.toBe('signed');
    expect(readFileSync(nodePaths(base).trustedKeys, 'utf8')).toBe(before);
  });

  it('admit no release unless the old keys signed them', async () => {
    const stolen = ringOf([bob], 1);
    const forged: KeyRing = {
      chain: [...first.chain, ...ringOf([bob], 1, { before: stolen }).chain.slice(1)],
      next: null,
    };
    await expect(install(await arrive('forged', { ring: forged, by: [bob] }))).rejects.toMatchObject(
      refused('too few of the previous keys'),
    );
    expect(() => trustKeys(base, stolen)).toThrow('this node trusts other keys');
  });
});

it('a node that does not require signatures checks none', async () => {
  const hash = await arrive('any');
  await expect(createAdmit({ base, required: false, keeps: true })(partialPath(base, hash), hash)).resolves.toBe(
    'unasked',
  );
});
