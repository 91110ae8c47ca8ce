import { spawn, spawnSync } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { build } from 'esbuild';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { rsync } from '../../src/adapters/rsync/index.ts';
import { statFields } from '../../src/base/boot.ts';
import type { OpenPipe } from '../../src/ports/transfer.ts';
import { hashRelease } from '../../src/release/hash.ts';
import { importDirectory, stageRelease } from '../../src/release/stage.ts';
import { partialPath, releaseHashes, releasePath } from '../../src/release/store.ts';
import { finishPush, preparePartial, pullRelease, pushRelease, serveRelease } from '../../src/release/transfer.ts';
import { verifyRelease } from '../../src/release/verify.ts';
import { cli } from '../support/cli.ts';
import { localPipe, type PipeOptions } from '../support/local-pipe.ts';
import {
  awkward,
  makeRelease,
  manyFiles,
  sharedInodes,
  stampTree,
  storeRelease,
  writeFiles,
} from '../support/minimal-releases.ts';
import { killHard, processesUsing } from '../support/processes.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';
import { mountSmall } from './fake-node.ts';

let scratch: string;
let source: string;
let target: string;
let runs = 0;

beforeAll(async () => {
  scratch = tempDir('transfer');
});
afterAll(() => removeDir(scratch));

beforeEach(() => {
  runs += 1;
  source = join(scratch, `source ${runs}`);
  target = join(scratch, `target ${runs}`);
  mkdirSync(source);
  mkdirSync(target);
});

/** Records the signal of each channel, which aborts when the channel is closed. */
const observed =
  (open: OpenPipe, signals: unknown[]): OpenPipe =>
  (request) => {
    signals.push(request.signal);
    return open(request);
  };
const stage = (hash: string, options?: PipeOptions) =>
  stageRelease({ transfer: rsync, base: target, hash, openPipe: localPipe(source, options), timeoutMs: 30_000 });

describe('staging from another node', () => {
  it('copies a release, verified and read-only, and does nothing the second time', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), { 'lib/a.txt': 'a' });
    const first = await stage(hash);
    expect(first).toMatchObject({ alreadyThere: false, version: { buildHash: hash } });
    expect(first.bytesTransferred).toBeGreaterThan(0);
    expect(lstatSync(releasePath(target, hash)).mode & 0o777).toBe(0o555);
    expect(existsSync(partialPath(target, hash))).toBe(false);
    expect(await stage(hash)).toMatchObject({ alreadyThere: true, bytesTransferred: 0 });
  });

  it('preserves non-UTF-8 names, internal links, empty directories and modes', async () => {
    const dir = join(scratch, `build ${runs}`);
    await makeRelease(dir, awkward);
    mkdirSync(join(dir, 'empty'));
    symlinkSync('../index.js', join(dir, 'dir', 'link'));
    symlinkSync('nothing-here', join(dir, 'dangling'));
    chmodSync(join(dir, 'index.js'), 0o755);
    chmodSync(join(dir, 'guard.js'), 0o600);
    const hash = await stampTree(dir);
    await importDirectory({ transfer: rsync, base: source, dir });
    await stage(hash);
    expect((await verifyRelease(target, hash)).tree.entries).toEqual((await hashRelease(dir)).entries);
  });

  it('transfers less than 1 % for one changed file of 2,000, and shares no inode between the releases', async () => {
    const dir = join(scratch, `build ${runs}`);
    const old = await storeRelease(source, dir, manyFiles(2000, 10_000));
    await stage(old);
    writeFiles(dir, { 'lib/d3/f300.bin': 'changed' });
    const hash = await storeRelease(source, dir);
    const { bytesTransferred } = await stage(hash);
    const size = (await verifyRelease(target, hash)).totalBytes;
    // The list of 2,000 names is most of the traffic. Its share would be ten times smaller for 200 MB than for these 20
    // MB.
    expect(bytesTransferred / size).toBeLessThan(0.01);
    expect(sharedInodes(releasePath(target, hash), releasePath(target, old))).toEqual([]);
    await verifyRelease(target, old);
  });

  it('sends only the changed part of a large file', async () => {
    const dir = join(scratch, `build ${runs}`);
    const large = Buffer.concat(Object.values(manyFiles(20, 200_000)).map((part) => Buffer.from(part as Buffer)));
    const old = await storeRelease(source, dir, { 'large.bin': large });
    await stage(old);
    large.write('another text', 2_000_000);
    const hash = await storeRelease(source, dir, { 'large.bin': large });
    const { bytesTransferred } = await stage(hash);
    expect(bytesTransferred).toBeLessThan(large.length / 20);
  });

  it('reports that the source does not have the release', async () => {
    const hash = await makeRelease(join(scratch, `build ${runs}`));
    await expect(stage(hash)).rejects.toMatchObject({ code: 'not-found', detail: { wanted: hash } });
  });

  it('resumes an interrupted transfer, and creates no release until it completes', async () => {
    const files = manyFiles(60, 50_000);
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), files);
    await expect(stage(hash, { cut: 1_500_000 })).rejects.toMatchObject({ code: 'transfer-failed' });
    expect(existsSync(releasePath(target, hash))).toBe(false);
    expect(existsSync(partialPath(target, hash))).toBe(true);
    const { bytesTransferred } = await stage(hash);
    expect(bytesTransferred).toBeLessThan(2_000_000);
    await verifyRelease(target, hash);
  });

  it('shares no files between a partial release and another release, and does not modify that release on resume', async () => {
    const dir = join(scratch, `build ${runs}`);
    const old = await storeRelease(source, dir, { 'shared.txt': 'the same' });
    await stage(old);
    const hash = await storeRelease(source, dir, { 'shared.txt': 'the same', 'new.bin': Buffer.alloc(100_000, 1) });
    await pullRelease({ transfer: rsync, base: target, hash, openPipe: localPipe(source) });
    expect(sharedInodes(partialPath(target, hash), releasePath(target, old))).toEqual([]);
    chmodSync(join(releasePath(source, hash), 'shared.txt'), 0o600); // The source goes bad between the two attempts.
    await expect(stage(hash)).rejects.toMatchObject({ code: 'verify-failed' });
    await verifyRelease(target, old);
  });

  it('detects a damaged source, removes the received files, and names the cause', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), { 'lib/a.txt': 'a' });
    writeFileSync(join(releasePath(source, hash), 'lib/a.txt'), 'tampered');
    const failure = await stage(hash).catch((error) => error);
    expect(failure).toMatchObject({ code: 'verify-failed', detail: { wanted: hash } });
    expect(failure.message).toContain('the source node has the same damage');
    expect(existsSync(partialPath(target, hash))).toBe(false);
    expect(existsSync(releasePath(target, hash))).toBe(false);
  });

  it('replaces a staged release that was damaged on the disk', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), { 'lib/a.txt': 'a' });
    await stage(hash);
    truncateSync(join(releasePath(target, hash), 'lib/a.txt'), 0);
    await expect(verifyRelease(target, hash)).rejects.toThrow(
      /lib\/a\.txt has different content \(0 bytes, expected 1\)/,
    );
    expect(await stage(hash)).toMatchObject({ alreadyThere: false });
    await verifyRelease(target, hash);
  });

  it('refuses a build whose self-test fails, with its last output', async () => {
    const files = { 'index.js': "console.error('no such thing as libfoo'); process.exit(7);\n" };
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), files);
    await expect(stage(hash)).rejects.toMatchObject({
      code: 'self-test-failed',
      detail: { seen: 'exit code 7', evidence: ['no such thing as libfoo'] },
    });
    expect(existsSync(releasePath(target, hash))).toBe(false);
  });

  it('blames the host, not the build, if the running release fails its self-test too', async () => {
    const running = await storeRelease(target, join(scratch, `running ${runs}`), { 'index.js': 'process.exit(6);' });
    symlinkSync(`releases/${running}`, join(target, 'dist'));
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), { 'index.js': 'process.exit(7);' });
    await expect(stage(hash)).rejects.toMatchObject({ code: 'service-manager' });
  });

  it('refuses a build that changes itself when it is run', async () => {
    const files = { 'index.js': "require('fs').writeFileSync(__dirname + '/lib/cache', 'x');\n", 'lib/a': '' };
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), files);
    await expect(stage(hash)).rejects.toMatchObject({ code: 'verify-failed' });
    expect(existsSync(releasePath(target, hash))).toBe(false);
  });

  it('stops when it is cancelled, and keeps the received files', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), manyFiles(10, 10_000));
    const gone = new AbortController();
    const channels: AbortSignal[] = [];
    const waiting = stageRelease({
      transfer: rsync,
      base: target,
      hash,
      openPipe: observed(localPipe(source, { stall: 0 }), channels),
      signal: gone.signal,
    });
    await waitFor('the channel to open', () => channels.length > 0, { timeoutMs: 20_000 });
    gone.abort();
    await expect(waiting).rejects.toMatchObject({
      code: 'transfer-failed',
      message: expect.stringContaining('it was cancelled'),
    });
    expect(existsSync(partialPath(target, hash))).toBe(true);
    expect(channels.map(({ aborted }) => aborted)).toEqual([true]);
    await waitFor('its processes to end', () => processesUsing(target).length === 0, { timeoutMs: 10_000 });
  });

  it('serves two stagings of the same release one after the other', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), manyFiles(50, 10_000));
    const both = await Promise.all([stage(hash), stage(hash)]);
    expect(both.map((result) => result.alreadyThere).sort()).toEqual([false, true]);
  });
});

describe('a disk that becomes full', () => {
  it('is named as the cause, and the received files are removed', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), manyFiles(40, 100_000));
    mountSmall(target, '2m');
    try {
      await expect(stage(hash)).rejects.toMatchObject({
        code: 'disk',
        detail: { next: expect.stringMatching(/free (up )?disk space/) },
      });
      expect(readdirSync(join(target, 'releases'))).toEqual([]);
      await expect(
        importDirectory({ transfer: rsync, base: target, dir: releasePath(source, hash) }),
      ).rejects.toMatchObject({ code: 'disk' });
      expect(readdirSync(join(target, 'releases'))).toEqual([]);
      const dir = join(scratch, `build ${runs}`);
      await expect(pushRelease({ transfer: rsync, dir, hash, openPipe: localPipe(target) })).rejects.toMatchObject({
        code: 'disk',
      });
      expect(readdirSync(join(target, 'releases'))).toEqual([]);
    } finally {
      spawnSync('umount', ['-l', target]);
    }
  });
});

describe('the reserve of a disk', () => {
  it('blocks staging and importing, even of a small build', async () => {
    const dir = join(scratch, `build ${runs}`);
    const hash = await storeRelease(source, dir);
    const reserveBytes = Number.MAX_SAFE_INTEGER;
    const refused = {
      code: 'disk',
      detail: {
        wanted: expect.stringContaining('bytes reserved'),
        next: expect.stringContaining('free up disk space'),
      },
    };
    const staging = stageRelease({ transfer: rsync, base: target, hash, openPipe: localPipe(source), reserveBytes });
    await expect(staging).rejects.toMatchObject(refused);
    await expect(importDirectory({ transfer: rsync, base: target, dir, reserveBytes })).rejects.toMatchObject(refused);
    expect(existsSync(partialPath(target, hash))).toBe(false);
  });

  it('stops a transfer before the disk is full, and the received files are removed', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), manyFiles(10, 100_000));
    mountSmall(target, '2m');
    try {
      const channel = { openPipe: localPipe(source, { stall: 600_000 }), timeoutMs: 30_000 };
      const staging = stageRelease({ transfer: rsync, base: target, hash, ...channel, reserveBytes: 1_700_000 });
      await expect(staging).rejects.toMatchObject({
        code: 'disk',
        detail: { wanted: expect.stringContaining('1700000') },
      });
      expect(readdirSync(join(target, 'releases'))).toEqual([]);
    } finally {
      spawnSync('umount', ['-l', target]);
    }
  });
});

describe('a node that is killed while it imports a release', () => {
  it('never has an incomplete release, and completes the import later', async () => {
    const dir = join(scratch, `build ${runs}`);
    const first = await makeRelease(dir, manyFiles(120, 5_000));
    await importDirectory({ transfer: rsync, base: target, dir });
    writeFiles(dir, { 'lib/d0/f7.bin': 'changed' });
    const hash = await stampTree(dir);
    const importer = join(scratch, 'importer.cjs');
    await build({
      stdin: {
        contents:
          "import { rsync } from './src/adapters/rsync/index.ts';\nimport { importDirectory } from './src/release/stage.ts';\nimportDirectory({ transfer: rsync, base: process.argv[2], dir: process.argv[3] });",
        resolveDir: process.cwd(),
      },
      outfile: importer,
      bundle: true,
      platform: 'node',
      format: 'cjs',
      logLevel: 'error',
    });
    for (let delayMs = 60; ; delayMs += 50) {
      const child = spawn(process.execPath, [importer, target, dir], { stdio: 'ignore', detached: true });
      const ended = new Promise<number | null>((done) => child.once('close', done));
      const timer = setTimeout(() => process.kill(-Number(child.pid), 'SIGKILL'), delayMs);
      const code = await ended;
      clearTimeout(timer);
      for (const name of await releaseHashes(target)) await verifyRelease(target, name);
      await verifyRelease(target, first);
      if (code === 0) break;
    }
    await verifyRelease(target, hash);
    expect(readdirSync(join(target, 'releases')).sort()).toEqual([first, hash].sort());
  });
});

describe('pushing a build', () => {
  it('creates a verified release, and a second push transfers almost nothing', async () => {
    const dir = join(scratch, `build ${runs}`);
    const hash = await makeRelease(dir, { ...awkward, ...manyFiles(20, 10_000) });
    const first = await pushRelease({ transfer: rsync, dir, hash, openPipe: localPipe(target) });
    expect(first.bytesTransferred).toBeGreaterThan(200_000);
    await verifyRelease(target, hash);
    writeFiles(dir, { 'note.txt': 'another build' });
    const next = await stampTree(dir);
    const second = await pushRelease({ transfer: rsync, dir, hash: next, openPipe: localPipe(target) });
    expect(second.bytesTransferred).toBeLessThan(20_000);
    expect(sharedInodes(releasePath(target, next), releasePath(target, hash))).toEqual([]);
    await verifyRelease(target, hash);
  });

  it.each([
    ['during the transfer', 60, 400_000],
    ['after a fast transfer', 2, 30_000],
  ])(
    'is refused %s if it exceeds the size limit, leaves no files, and succeeds with a higher limit',
    async (_, count, bytes) => {
      const dir = join(scratch, `build ${runs}`);
      const hash = await makeRelease(dir, manyFiles(count, bytes));
      const push = (options?: PipeOptions) =>
        pushRelease({ transfer: rsync, dir, hash, openPipe: localPipe(target, options) });
      await expect(push({ pushBytesMax: 50_000 })).rejects.toMatchObject({
        code: 'refused',
        detail: {
          seen: expect.stringMatching(/^\d+ bytes so far$/),
          wanted: expect.stringContaining('at most 50000 bytes'),
          next: expect.stringContaining('pushBytesMax'),
        },
      });
      expect(readdirSync(join(target, 'releases'))).toEqual([]);
      await push({ pushBytesMax: 100_000_000 });
      await verifyRelease(target, hash);
    },
  );

  it('is refused by a disk that has no more than its reserve', async () => {
    const dir = join(scratch, `build ${runs}`);
    const hash = await makeRelease(dir);
    const openPipe = localPipe(target, { reserveBytes: Number.MAX_SAFE_INTEGER });
    await expect(pushRelease({ transfer: rsync, dir, hash, openPipe })).rejects.toMatchObject({ code: 'disk' });
  });

  it("returns the receiver's error if the tree does not match its stamp", async () => {
    const dir = join(scratch, `build ${runs}`);
    const hash = await makeRelease(dir);
    writeFiles(dir, { 'late.txt': 'added after the stamp' });
    await expect(pushRelease({ transfer: rsync, dir, hash, openPipe: localPipe(target) })).rejects.toMatchObject({
      code: 'verify-failed',
      detail: { wanted: hash },
    });
    expect(existsSync(partialPath(target, hash))).toBe(false);
    expect(existsSync(releasePath(target, hash))).toBe(false);
  });
});

describe('the serving end', () => {
  const request = (hash: string, capabilities = 'iLsfxCIvu') => ({
    transfer: rsync,
    direction: 'pull' as const,
    base: source,
    hash,
    capabilities,
    input: new PassThrough(),
    output: new PassThrough(),
  });

  it.each(['../../etc', '', '/etc', 'A'.repeat(64), `${'a'.repeat(64)}/..`])(
    'refuses %j, which is no release',
    async (hash) => {
      expect(await serveRelease(request(hash))).toMatchObject({
        exitCode: 3,
        stderr: expect.stringContaining('"usage"'),
      });
    },
  );

  it.each(['i --rsync-path=x', 'i/../..', 'i\n', '.', 'i;ls'])('refuses the capabilities %j', async (capabilities) => {
    const hash = await storeRelease(source, join(scratch, `build ${runs} ${capabilities.length}`));
    const served = await serveRelease(request(hash, capabilities));
    expect(served).toMatchObject({ exitCode: 3, stderr: expect.stringContaining('capabilities') });
    removeDir(releasePath(source, hash));
  });

  it('serves neither a partial release nor a symbolic link', async () => {
    mkdirSync(join(source, 'releases', `${'b'.repeat(64)}.partial`), { recursive: true });
    symlinkSync('/etc', releasePath(source, 'c'.repeat(64)));
    for (const letter of ['b', 'c']) {
      expect(await serveRelease(request(letter.repeat(64)))).toMatchObject({
        stderr: expect.stringContaining('not-found'),
      });
    }
  });

  it('stops its rsync when the caller disconnects', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`));
    const gone = new AbortController();
    const serving = serveRelease({ ...request(hash), signal: gone.signal });
    gone.abort();
    expect((await serving).exitCode).not.toBe(0);
  });

  it('stops its rsync even if the output is no longer read', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`));
    const gone = new AbortController();
    const output = new Writable({ highWaterMark: 1, write: () => {} });
    const serving = serveRelease({ ...request(hash), output, signal: gone.signal });
    await waitFor('the first bytes', () => output.writableLength > 0, { timeoutMs: 20_000 });
    gone.abort();
    expect((await serving).exitCode).not.toBe(0);
  });

  it('stops its rsync when the stream breaks', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`));
    const broken = request(hash);
    const serving = serveRelease(broken);
    broken.input.destroy(new Error('connection reset'));
    expect((await serving).exitCode).not.toBe(0);
  });

  it('keeps a pushed build separate from the releases until it is verified', async () => {
    const hash = await makeRelease(join(scratch, `build ${runs}`));
    await expect(finishPush(target, hash)).rejects.toMatchObject({ code: 'not-found' });
  });
});

describe('the remote shell for rsync', () => {
  it('refuses arguments other than an rsync command for one release', async () => {
    const argv = ['release', 'rsync', '--server', '--sender', '-lprce.i', '.', '/etc/'];
    const { code, stderr } = await cli(['rsh', 'config.yaml', '127.0.0.1:1', ...argv]);
    expect(code).toBe(4);
    expect(JSON.parse(stderr)).toMatchObject({ code: 'usage' });
  });

  it('exits when its rsync is killed during a transfer', async () => {
    const hash = await storeRelease(source, join(scratch, `build ${runs}`), manyFiles(60, 50_000));
    const { into, have } = await preparePartial(target, hash);
    const channels: AbortSignal[] = [];
    const openPipe = observed(localPipe(source, { stall: 1_500_000 }), channels);
    const pulling = rsync.pull({ openPipe, hash, into, have });
    await waitFor(
      'half of it to arrive',
      () => existsSync(join(into, 'lib/d0')) && readdirSync(join(into, 'lib/d0')).length > 5,
      {
        timeoutMs: 20_000,
      },
    );
    killHard(processesUsing(into).find(({ pid }) => Number(statFields(pid)?.[1]) === process.pid)?.pid);
    await expect(pulling).rejects.toMatchObject({ code: 'transfer-failed' });
    expect(channels.map(({ aborted }) => aborted)).toEqual([true]);
    await waitFor('its processes to end', () => processesUsing(target).length === 0, { timeoutMs: 10_000 });
    await stage(hash);
    expect(
      readdirSync(releasePath(target, hash), { recursive: true }).filter((name) => String(name).includes('.bin.')),
    ).toEqual([]);
  });
});
