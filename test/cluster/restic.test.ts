/** The steps of snapshots that use restic, with this machine's version and with Debian 13's. */
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { hostname } from 'node:os';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { findProgram } from '../../scripts/lib/setup.js';
import {
  defaultRetention,
  type RepositoryKeys,
  type SnapshotInfo,
  type TaskProgress,
} from '../../src/ports/snapshots.ts';
import { defaultLimits } from '../../src/sandbox/snapshots/restic/run.ts';
import { createResticSteps } from '../../src/sandbox/snapshots/restic/steps.ts';
import type { Steps } from '../../src/services/snapshots/steps.ts';
import { withSsh } from '../hosts/support/laptop.ts';
import { hostTree } from '../hosts/support/tree.ts';
import { isShortRun, longer } from '../support/longer.ts';
import { type ForgedNode, forgeRepository } from '../support/restic-repository.ts';
import { startBucket } from '../support/s3.ts';
import { tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const soon = { timeoutMs: 60_000, everyMs: 5 };
const minutesAgo = (minutes: number): Date => new Date(Date.now() - minutes * 60_000);
const daysAgo = (days: number): string => minutesAgo(days * 1440).toISOString();
const namesBelow = (dir: string): string[] => fs.readdirSync(dir, { recursive: true, encoding: 'utf8' }).sort();

function write(path: string, data: string | Buffer = 'x'): void {
  fs.mkdirSync(dirname(path), { recursive: true });
  fs.writeFileSync(path, data);
}

function smallDisk(): string {
  const dir = tempDir('disk');
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=24m', 'tmpfs', dir]);
  onTestFinished(() => void execFileSync('umount', [dir]));
  return dir;
}

function createHost(program: string, { areSiblings = true, repository = tempDir('repository') } = {}) {
  const top = tempDir('restic');
  const dirOf = (part: string): string => join(top, areSiblings ? part : `the ${part}`);
  const dirs = { state: dirOf('state'), dumps: dirOf('dumps'), release: dirOf('release'), meta: dirOf('meta') };
  for (const dir of Object.values(dirs)) fs.mkdirSync(dir);
  write(join(dirs.meta, 'instance.json'), '{}');
  // Root could read every file.
  const unprivileged =
    process.getuid?.() === 0 ? 'setpriv --bounding-set=-dac_override,-dac_read_search,-sys_admin' : '';
  const wrapper = `#!/bin/sh\necho $1 >>${top}/calls\necho $$ >${top}/pid\nexec ${unprivileged} ${program} "$@"\n`;
  fs.writeFileSync(join(top, 'restic'), wrapper, { mode: 0o755 });
  const keys: RepositoryKeys = { repository, password: 'only a test' };
  const env = { PATH: `${top}:/usr/bin:/bin`, TMPDIR: top, RESTIC_CACHE_DIR: join(top, 'cache') };
  const limits = { ...defaultLimits, uploadLockMs: 0, pruneLockMs: 0 };
  const steps = createResticSteps(env, limits);
  const [progress, stopped] = [[] as TaskProgress[], new AbortController()];
  const watch = { signal: stopped.signal, onProgress: (one: TaskProgress) => void progress.push(one) };
  const order = { keys, service: 'shop' };
  return {
    ...forgeRepository(repository, keys.password),
    ...{ dirs, keys, env, limits, order, progress, stopped },
    calls: () => fs.readFileSync(join(top, 'calls'), 'utf8').trim().split('\n'),
    lastPid: () => Number(fs.readFileSync(join(top, 'pid'), 'utf8')),
    stored: (kind: string) => (fs.existsSync(join(repository, kind)) ? fs.readdirSync(join(repository, kind)) : []),
    restic: (...args: string[]) =>
      execFileSync(program, ['-r', repository, ...args], {
        env: { ...env, RESTIC_PASSWORD: keys.password },
        encoding: 'utf8',
      }),
    open: (create = false) => steps.open({ step: 'open', order: { ...order, create }, dirs }, watch),
    list: async (filter = {}) => (await steps.list({ order: { ...order, ...filter } }, watch)).snapshots,
    identify: async () => (await steps.list({ order: { ...order, identify: true } }, watch)).identity,
    read: (snapshot: string) =>
      steps.read({ step: 'read', order: { ...order, snapshot, files: ['instance.json', 'environment'] }, dirs }, watch),
    prune: (only: Steps['prune']['order']['only'] = null) =>
      steps.prune(
        { step: 'prune', order: { ...order, keep: defaultRetention, only, thinning: { days: 7 } }, dirs },
        watch,
      ),
    async save(given: Partial<SnapshotInfo> = {}, leaveOut: string[] = []) {
      const info = {
        at: daysAgo(0),
        cluster: 'c1',
        nodeId: 'host1',
        reason: 'manual' as const,
        version: '1.0.0+a',
        ...given,
      };
      return (await steps.upload({ step: 'upload', order: { ...order, info, leaveOut }, dirs }, watch)).snapshot;
    },
    async download(snapshot: string, copy = tempDir('copy')) {
      await steps.download({ step: 'download', order: { ...order, snapshot }, dirs: { copy } }, watch);
      return copy;
    },
  };
}

it('restic never starts without S3 keys, or for another backend', async () => {
  const host = createHost('/bin/false');
  for (const repository of ['s3:http://127.0.0.1:1/bucket', 'rclone:remote', 'relative']) {
    host.keys.repository = repository;
    await expect(host.open(true)).rejects.toMatchObject({ code: 'usage' });
  }
  expect(host.calls).toThrow('ENOENT');
});

it('a missing restic names its package', async () => {
  const host = createHost('/bin/false');
  host.env.PATH = '/nonexistent';
  await expect(host.list()).rejects.toMatchObject({
    detail: { next: expect.stringContaining('apt-get install restic') },
  });
});

longer.each([
  ['a disk is full', smallDisk],
  ['restic crashed', () => tempDir('repository')],
])('an upload in which restic crashes frees its space, and reports that %s', async (reason, createDisk) => {
  // restic 0.14 does this in some of the runs in which a write fails.
  const program = join(tempDir('crashing'), 'restic');
  const crash = 'echo "panic: runtime error: invalid memory address or nil pointer dereference" >&2; exit 2';
  fs.writeFileSync(program, `#!/bin/sh\nif [ "$1" = backup ]; then ${crash}; fi\n`, { mode: 0o755 });
  const host = createHost(program, { repository: createDisk() });
  await expect(host.save()).rejects.toThrow(reason);
  expect(host.calls()).toEqual(['backup', 'prune']);
});

const debian13 = isShortRun ? '' : await hostTree(withSsh, '13');

describe.each([
  { name: "the machine's restic", quick: it, program: findProgram('restic') ?? '/bin/false' },
  { name: 'restic 0.18', quick: longer, program: join(debian13, 'usr/bin/restic') },
])('$name', ({ quick, program }) => {
  quick.each([true, false])(
    'saves four parts, without the literal exclusions (side by side: %s)',
    async (areSiblings) => {
      const host = createHost(program, { areSiblings });
      const leaveOut = ['a*', 'b?', '[c]', 'd\\', '$HOME', 'e\nf', 'g ', '#h', '!i', '**', 'ü\r', 'sub/db'];
      const kept = ['ab', 'bb', 'c', 'e', 'f', 'g', '-x', 'sub/a*', 'sub/db2', 'meta'];
      for (const name of [...leaveOut, ...kept, 'cache/one']) write(join(host.dirs.state, name));
      fs.writeFileSync(Buffer.from(`${host.dirs.state}/\xe4`, 'latin1'), 'x');
      fs.symlinkSync(host.dirs.meta, join(host.dirs.release, 'link'));
      const snapshot = await host.save({}, [...leaveOut, 'cache/', '', '.', '../release']);
      expect(snapshot).toMatchObject({ id: expect.stringMatching(/^[\da-f]{64}$/), bytes: kept.length + 3 });
      expect(await host.read(snapshot.id)).toEqual({ snapshot, files: { 'instance.json': btoa('{}') } });
      const copy = await host.download(snapshot.id);
      expect(fs.readdirSync(copy)).toEqual(['dumps', 'release', 'state']);
      expect(namesBelow(join(copy, 'state'))).toEqual([...kept, 'sub', '\uFFFD'].sort());
      expect(fs.readlinkSync(join(copy, 'release/link'))).toBe(host.dirs.meta);
      expect(host.restic('dump', '--no-lock', 'latest', '/meta/instance.json')).toBe('{}');
    },
  );

  longer('reports its id, and does not list a snapshot of which only the receipt has been copied', async () => {
    const host = createHost(program);
    const [kept, gone] = [await host.save({ at: daysAgo(1) }), await host.save()];
    fs.rmSync(join(host.keys.repository, 'snapshots', gone.id));
    expect(await host.identify()).toEqual({ id: JSON.parse(host.restic('cat', 'config')).id });
    expect((await host.list()).map(({ id }) => id)).toEqual([kept.id]);
  });

  longer.each([true, false])('does not read an unchanged file again (side by side: %s)', async (areSiblings) => {
    const host = createHost(program, { areSiblings });
    write(join(host.dirs.state, 'old'));
    const first = await host.save();
    write(join(host.dirs.state, 'new'));
    const second = await host.save({ version: '2.0.0', reason: 'migration' });
    expect(JSON.parse(host.restic('cat', 'snapshot', second.id)).parent).toBe(first.id);
    expect(host.calls().length).toBeLessThanOrEqual(areSiblings ? 8 : 10);
    expect(await host.list()).toEqual([second, first]);
  });

  longer('never forgets the snapshot of a removal, and lists by page or prefix', async () => {
    const host = createHost(program);
    const final = await host.save({ at: daysAgo(900), final: true });
    const newest = await host.save();
    await host.prune();
    expect(await host.list({ after: newest.id })).toEqual([final]);
    expect(await host.list({ prefix: final.id.slice(0, 8) })).toEqual([final]);
  });

  longer('creates a repository only on request, and refuses a wrong password or another service', async () => {
    const host = createHost(program);
    await host.save();
    expect(await host.open(true)).toEqual({ created: false });
    await expect(host.read('0'.repeat(64))).rejects.toThrow('no such complete snapshot');
    await expect(host.download('0'.repeat(64))).rejects.toThrow('no such complete snapshot');
    host.order.service = 'blog';
    await expect(host.open(true)).rejects.toThrow('has the snapshots of shop');
    host.keys.password = 'wrong';
    for (const step of [() => host.open(true), host.save])
      await expect(step()).rejects.toThrow('does not accept the password');
    host.keys.repository = join(tempDir('new'), 'blog');
    for (const step of [host.open, host.save]) await expect(step()).rejects.toThrow('blog does not exist');
    expect(await host.open(true)).toEqual({ created: true });
  });

  longer.each(['dir', 'dir/file'])('never counts a snapshot with an unreadable %s, and removes it', async (path) => {
    const host = createHost(program);
    write(join(host.dirs.state, 'dir/file'));
    fs.chmodSync(join(host.dirs.state, path), 0);
    await expect(host.save()).rejects.toMatchObject({ detail: { seen: expect.stringContaining(`"state/${path}": `) } });
    expect(host.stored('snapshots')).toEqual([]);
    // This lock prevents the removal for now.
    host.addLock({ time: new Date(), exclusive: false, hostname: 'other', pid: 1 });
    await expect(host.save()).rejects.toThrow('incomplete');
    expect(await host.list()).toEqual([]);
    await expect(host.read(host.stored('snapshots')[0] ?? '')).rejects.toThrow('no such complete snapshot');
    host.restic('unlock', '--remove-all');
    await host.save({}, [path]);
    await host.prune();
    expect(host.stored('snapshots')).toHaveLength(2);
  });

  longer('saves while the application deletes files, directories and links', async () => {
    const host = createHost(program);
    const script = `for (let n = 0; ; n++) {
      const dir = 'd' + (n % 200);
      fs.rmSync('d' + ((n + 100) % 200), { recursive: true, force: true });
      fs.mkdirSync(dir); fs.writeFileSync(dir + '/file', 'x'); fs.symlinkSync('file', dir + '/link');
    }`;
    const application = spawn(process.execPath, ['-e', script], { cwd: host.dirs.state });
    onTestFinished(() => void application.kill());
    await waitFor('the application', () => fs.readdirSync(host.dirs.state).length > 90, soon);
    for (let round = 0; round < 8; round += 1) await host.save();
    expect(await host.list()).toHaveLength(8);
  });

  longer('prunes its own or all hosts, but no foreign snapshot, and nothing if a receipt is unreadable', async () => {
    const host = createHost(program);
    host.restic('backup', '--host=host1', '--time=2001-01-01 00:00:00', host.dirs.meta);
    const [foreign] = host.stored('snapshots');
    for (const days of [30, 20])
      await Promise.all(['c1', 'c2'].map((cluster) => host.save({ cluster, at: daysAgo(days) })));
    const damaged = join(host.keys.repository, 'snapshots', 'a'.repeat(64));
    write(damaged, randomBytes(100));
    await expect(host.prune()).rejects.toThrow('could not be read');
    expect(await host.list()).toHaveLength(4);
    fs.rmSync(damaged);
    await host.prune({ cluster: 'c1', nodeId: 'host1' });
    expect((await host.list()).map(({ cluster }) => cluster).sort()).toEqual(['c1', 'c2', 'c2']);
    await host.prune();
    expect(host.stored('snapshots')).toHaveLength(5);
    expect(host.stored('snapshots')).toContain(foreign);
    host.restic('check', '--read-data');
  });

  longer('removes the lock of its own killed run at once, and that of a lost server when it expires', async () => {
    const host = createHost(program);
    await host.save({ at: daysAgo(30) });
    const killed = expect(host.save()).rejects.toThrow('SIGKILL');
    await waitFor('the lock', () => host.stored('locks').some((name) => name.length === 64), soon);
    process.kill(host.lastPid(), 'SIGKILL');
    await killed;
    await host.save();
    await host.prune();
    host.addLock({ time: minutesAgo(31), exclusive: true, hostname: 'lost', pid: 1 });
    await host.save();
    expect(host.stored('locks')).toEqual([]);
  });

  longer('waits for the live lock of a server with the same name, and restores in spite of it', async () => {
    const host = createHost(program);
    const { id } = await host.save();
    // No process has this number.
    const lock = host.addLock({ time: minutesAgo(4), exclusive: true, hostname: hostname(), pid: 2 ** 22 + 1 });
    await expect(host.save()).rejects.toMatchObject({
      code: 'conflict',
      detail: { seen: expect.stringContaining(hostname()) },
    });
    await host.read(id);
    await host.download(id);
    host.limits.uploadLockMs = defaultLimits.uploadLockMs;
    const saved = host.save();
    await waitFor('the wait', () => host.progress.some(({ step }) => step.includes('lock')), soon);
    fs.rmSync(join(host.keys.repository, 'locks', lock));
    await saved;
  });

  longer('leaves no lock, snapshot or data when it is stopped', async () => {
    const host = createHost(program);
    write(join(host.dirs.state, 'sparse'), randomBytes(60e6));
    const packs = (): string[] => namesBelow(host.keys.repository).filter((name) => /^data.*\/\w{64}$/.test(name));
    fs.truncateSync(join(host.dirs.state, 'sparse'), 1e11);
    const saved = host.save();
    await waitFor('progress', () => host.progress.some(({ bytes }) => bytes) && packs().length > 0, soon);
    host.stopped.abort(new Error('stopped'));
    await expect(saved).rejects.toThrow('stopped');
    expect([...host.stored('locks'), ...host.stored('snapshots'), ...packs()]).toEqual([]);
  });

  longer('writes through no link of a forged snapshot', async () => {
    const host = createHost(program);
    const outside = tempDir('outside');
    write(join(outside, 'file'));
    const link = (name: string, linktarget: string): ForgedNode => ({ name, type: 'symlink', linktarget });
    const state = (...nodes: ForgedNode[]): ForgedNode => ({ name: 'state', type: 'dir', nodes });
    for (const nodes of [
      [state(link('a', join(outside, 'file')), { name: 'a', type: 'file' })],
      [link('state', outside)],
      [state(link('a', outside)), state({ name: 'a', type: 'dir', nodes: [{ name: 'file', type: 'file' }] })],
      [state({ name: `../../../../../..${outside}/file`, type: 'file' })],
    ]) {
      const ended = await host.download(host.addSnapshot(nodes)).catch((thrown) => thrown);
      expect(fs.readFileSync(join(outside, 'file'), 'utf8')).toBe('x');
      expect(ended).toBeInstanceOf(Error);
    }
  });

  longer('restores a file whose attributes it may not set', async () => {
    const host = createHost(program);
    const file = { name: 'file', type: 'file' as const, extended_attributes: [{ name: 'security.x', value: 'eA==' }] };
    const copy = await host.download(host.addSnapshot([{ name: 'state', type: 'dir', nodes: [file] }]));
    expect(namesBelow(copy)).toContain('state/file');
  });

  longer('reports a full disk, and frees what the failed upload took', async () => {
    const [full, roomy] = [createHost(program, { repository: smallDisk() }), createHost(program)];
    const first = await full.save();
    for (const { dirs } of [full, roomy]) write(join(dirs.state, 'large'), randomBytes(60e6));
    await expect(full.save()).rejects.toThrow('a disk is full');
    expect(await full.list()).toEqual([first]);
    const { bavail, blocks } = fs.statfsSync(full.keys.repository);
    expect(bavail / blocks).toBeGreaterThan(0.9);
    await expect(roomy.download((await roomy.save()).id, smallDisk())).rejects.toThrow('a disk is full');
  });

  longer('uses a bucket, and explains wrong keys and a missing, stopped or silent one', async () => {
    const [host, bucket] = [createHost(program), await startBucket()];
    onTestFinished(bucket.stop);
    const s3 = { accessKeyId: bucket.env.AWS_ACCESS_KEY_ID, secretAccessKey: bucket.env.AWS_SECRET_ACCESS_KEY };
    const use = (keys: Partial<RepositoryKeys>) =>
      Object.assign(host.keys, { repository: `${bucket.url}/shop`, s3 }, keys);
    use({});
    await expect(host.list()).rejects.toThrow('shop does not exist');
    expect(await host.open(true)).toEqual({ created: true });
    write(join(host.dirs.state, 'file'));
    expect(namesBelow(await host.download((await host.save()).id))).toContain('state/file');
    expect(host.progress.at(-1)).toMatchObject({ step: 'downloading', totalBytes: 3 });
    for (const wrong of [{ accessKeyId: 'wrong' }, { secretAccessKey: 'wrong' }]) {
      use({ s3: { ...s3, ...wrong } });
      for (const step of [() => host.open(true), host.save])
        await expect(step()).rejects.toThrow('does not accept the S3 keys');
    }
    use({ repository: `${bucket.url}-typo/shop` });
    await expect(host.open(true)).rejects.toThrow('bucket that does not exist');
    use({});
    await bucket.stop();
    await expect(host.save()).rejects.toThrow('is unreachable');
    const silent = createServer((socket) => socket.on('error', () => {}).resume()).listen(0, '127.0.0.1');
    onTestFinished(() => void silent.close());
    await once(silent, 'listening');
    use({ repository: `s3:http://127.0.0.1:${(silent.address() as AddressInfo).port}/bucket` });
    host.limits.stallMs = 1000;
    await expect(host.save()).rejects.toMatchObject({ code: 'unavailable', detail: { seen: 'no answer for 1s' } });
  });
});
