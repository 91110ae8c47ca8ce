/** The passes of a move with the real tasks, steps, rsync and TLS, between two hosts without systemd. */
import { execFileSync, spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { type Duplex, duplexPair } from 'node:stream';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { systemClock } from '../../src/adapters/system-clock.ts';
import { createMoveRelay } from '../../src/agent/services/commands/move-relay.ts';
import { openMovingData } from '../../src/api/move-call.ts';
import { loadProto } from '../../src/api/proto.ts';
import type { Tls } from '../../src/api/tls.ts';
import { applyRequest } from '../../src/guard/service/requests/requests.ts';
import { snapshotTaskStatus } from '../../src/guard/snapshots/requests.ts';
import { type MoveOrder, type Pass, partialCopyId } from '../../src/ports/moves.ts';
import type { TaskProgress } from '../../src/ports/snapshots.ts';
import { pathIn } from '../../src/release/list.ts';
import { settleMs } from '../../src/sandbox/snapshots/move/listing.ts';
import { statusOfTask } from '../../src/services/messages/snapshots.ts';
import { encodeFrame } from '../../src/services/one-off-protocol.ts';
import { followStep } from '../../src/services/snapshots/follow-step.ts';
import { stepSocketVariable } from '../../src/services/snapshots/steps.ts';
import { eventually } from '../support/applications.ts';
import { dist } from '../support/cli.ts';
import { createFixture, type Fixture, silentLogger, tlsFor } from '../support/grpc-fixture.ts';
import { createSnapshotHost, writeFiles } from '../support/snapshot-host.ts';
import { tempDir } from '../support/temp.ts';

const move = 'a'.repeat(16);
const database = '.claudecluster-postgres';
const proto = loadProto();
const newId = (): string => randomBytes(8).toString('hex');
/** With another id, root keeps its files and is bound by their modes, as a service's user is. */
const asOwner = process.getuid?.() === 0 ? ['unshare', '--map-user=65534', '--map-group=65534'] : ['env'];

let fixture: Fixture;
beforeAll(async () => {
  fixture = await createFixture();
});
afterAll(() => fixture.close());

async function createMoveHost(nodeId: string) {
  const socket = join(tempDir('move'), 'step.sock');
  const env = { PATH: process.env.PATH, [stepSocketVariable]: socket };
  const progress: TaskProgress[] = [];
  const host = await createSnapshotHost({ repository: '/unused', password: 'unused' }, async (input, watch, ready) => {
    await ready;
    const [file = '', ...args] = [...asOwner, process.execPath, join(dist, 'index.js'), 'supervise', '--snapshot-step'];
    const child = spawn(file, args, { env });
    const closed = once(child, 'close');
    const onProgress = (one: TaskProgress): void => {
      progress.push(one);
      watch.onProgress(one);
    };
    return followStep(child, input, { ...watch, onProgress }).finally(() => closed);
  });
  const tls = await tlsFor(fixture.ca, 'node', nodeId);
  /** The stream breaks once this many bytes have arrived. */
  const link = { bytesLeft: Number.POSITIVE_INFINITY };
  const relay = createMoveRelay({
    ...{ nodeId, clock: systemClock, logger: silentLogger },
    host: { snapshotTask: (_service, id) => snapshotTaskStatus(host.deps, id), runSocket: () => socket },
    async openStream(from, request, signal) {
      const carry = await openMovingData(from, request, { tls, proto, signal });
      return (local) => {
        const write = local.write.bind(local);
        local.write = ((data: Buffer, done: () => void) => {
          link.bytesLeft -= data.length;
          if (link.bytesLeft < 0) local.destroy();
          return write(data, done);
        }) as typeof local.write;
        return carry(local);
      };
    },
  });
  const { state, store } = host.conductor;
  return {
    ...host,
    ...{ state, store, relay, tls, link, progress },
    async order(task: MoveOrder, id = newId()): Promise<string> {
      await host.begin(task, id);
      relay.begin('shop', id, task);
      return id;
    },
    async seal(): Promise<void> {
      await host.stopService();
      await applyRequest(host.deps, { verb: 'seal', move, to: 'n2' });
    },
  };
}

async function createRoute() {
  const [source, target] = [await createMoveHost('n1'), await createMoveHost('n2')];
  const { address } = await fixture.serve({ nodeServices: { admitMove: source.relay.admit } });
  const from = { nodeId: 'n1', address };
  fs.mkdirSync(source.state);
  /** The receiver starts first, so it has to wait for the sender. */
  async function attempt(pass: Pass) {
    const sender = newId();
    const receiver = await target.order({ does: 'receive', move, pass, from, sender });
    await source.order({ does: 'send', move, pass, to: 'n2' }, sender);
    return {
      sent: await source.ended(sender),
      received: statusOfTask<'receive'>('receive', await target.ended(receiver)),
    };
  }
  async function copy(pass: Pass = 'hot') {
    const { sent, received } = await attempt(pass);
    if (sent.state !== 'succeeded' || received.state !== 'succeeded') throw new Error(JSON.stringify([sent, received]));
    return received.result;
  }
  return { source, target, from, attempt, copy, partial: join(target.store, partialCopyId, 'state') };
}

/** Everything that a copy must keep, by path. */
function describeTree(top: string, dir = '', links = new Map<bigint, string>()): Record<string, string> {
  const found: Record<string, string> = {};
  for (const name of fs.readdirSync(pathIn(top, dir), 'latin1').sort()) {
    const path = join(dir, name);
    const file = pathIn(top, path);
    const stats = fs.lstatSync(file, { bigint: true });
    links.set(stats.ino, links.get(stats.ino) ?? path);
    const content = stats.isFile() ? createHash('sha256').update(fs.readFileSync(file)).digest('hex') : '';
    const text = stats.isSymbolicLink() ? fs.readlinkSync(file, 'latin1') : content;
    found[path] = `${stats.mode.toString(8)} ${stats.mtimeNs} ${text} as ${links.get(stats.ino)}`;
    if (stats.isDirectory()) Object.assign(found, describeTree(top, path, links));
  }
  return found;
}

async function settle(): Promise<void> {
  const untilMs = Date.now() + settleMs + 50;
  await eventually('the files to settle', () => Date.now() > untilMs);
}

/** Neither the size nor the mtime shows the change. */
function rewriteUnseen(file: string, text: string): void {
  const reference = join(tempDir('time'), 'reference');
  execFileSync('touch', ['-r', file, reference]);
  fs.writeFileSync(file, text, { flag: 'r+' });
  execFileSync('touch', ['-r', reference, file]);
}

it('a copy keeps odd names, modes, times, links, holes and empty directories, and loses what the source deletes', async () => {
  const { source, copy, partial } = await createRoute();
  const { state } = source;
  const at = (path: string) => pathIn(state, path);
  for (const dir of ['empty', 'closed', 'closed/below', 'a', 'a.b', 'was-directory']) fs.mkdirSync(at(dir));
  const names = ['line\nbreak', '-rf', 'latin-\xe9\xff', ' *?[x]\\ ', 'n'.repeat(255), '.rsync-filter', 'a/z', 'a.b/z'];
  for (const name of [...names, 'closed/old', 'closed/kept', 'was-directory/x', 'was-file'])
    fs.writeFileSync(at(name), name);
  fs.linkSync(at('-rf'), at('a/hard'));
  fs.symlinkSync('/nowhere', at('dangling'));
  execFileSync('mkfifo', [join(state, 'pipe')]);
  fs.writeFileSync(at('holes'), '');
  fs.truncateSync(at('holes'), 64 << 20);
  fs.chmodSync(at('closed/kept'), 0o400);
  fs.chmodSync(at('closed'), 0o500);
  await copy();
  expect(describeTree(partial)).toEqual(describeTree(state));
  expect(fs.statSync(join(partial, 'holes')).blocks).toBeLessThan(100);

  fs.chmodSync(at('closed'), 0o700);
  for (const name of ['closed/old', 'closed/kept', 'was-directory', 'was-file', 'line\nbreak'])
    fs.rmSync(at(name), { recursive: true });
  for (const name of ['closed/kept', 'was-directory']) fs.writeFileSync(at(name), 'new');
  writeFiles(join(state, 'was-file'), { x: 'new' });
  fs.chmodSync(at('closed'), 0o500);
  await copy();
  expect(describeTree(partial)).toEqual(describeTree(state));
});

it('a copy keeps extended attributes, also of read-only files, and follows their changes', async () => {
  const { source, copy, partial } = await createRoute();
  const python = (cwd: string, script: string): string =>
    execFileSync('python3', ['-c', `import os\n${script}`], { cwd, encoding: 'utf8' });
  const list = `print([(name, [(key, os.getxattr(name, key)) for key in sorted(os.listxattr(name))])
    for name in ('directory', 'file', 'read-only')])`;
  writeFiles(source.state, { file: 'data', 'read-only': 'data' });
  fs.mkdirSync(join(source.state, 'directory'));
  const setAll = (value: string): string => `for name in ('directory', 'file', 'read-only'):
    os.chmod(name, 0o700)
    os.setxattr(name, 'user.type', b'${value}' * 20)
    os.chmod(name, 0o700 if name == 'file' else 0o500)`;
  python(source.state, `os.setxattr('file', 'user.removed', b'1')\n${setAll('old')}`);
  await copy();
  expect(python(partial, list)).toBe(python(source.state, list));

  python(source.state, `os.removexattr('file', 'user.removed')\n${setAll('new')}`);
  await copy();
  expect(python(partial, list)).toBe(python(source.state, list));
});

it('a hot pass succeeds while the service changes extended attributes and deletes their files', async () => {
  const { source, copy } = await createRoute();
  // rsync lists only a checksum of a long value, and reads the value again later.
  const churn = `import itertools, os
for n in itertools.count():
    open(f'f{n}', 'w').close()
    os.setxattr(f'f{n}', 'user.id', os.urandom(100))
    if n >= 300:
        os.setxattr(f'f{n - 100}', 'user.id', os.urandom(200))
        os.removexattr(f'f{n - 200}', 'user.id')
        os.remove(f'f{n - 300}')`;
  const service = spawn('python3', ['-c', churn], { cwd: source.state });
  onTestFinished(() => void service.kill());
  await eventually('the first files', () => fs.readdirSync(source.state).length > 250);
  for (let count = 0; count < 3; count += 1) await expect(copy()).resolves.toBeDefined();
});

it('the last pass has each write that rsync alone would miss, and reads no file that has stayed the same', async () => {
  const { source, target, copy, partial } = await createRoute();
  const { state } = source;
  const files = { 'restored-mtime': 'old', linked: 'old', mapped: 'old', unchanged: 'old' };
  const dirs = [state, join(state, database)];
  for (const dir of dirs) {
    writeFiles(dir, files);
    fs.linkSync(join(dir, 'linked'), join(dir, 'twin'));
  }
  writeFiles(join(state, database), { 'postmaster.pid': '1', '.s.PGSQL.5432.lock': '1' });
  writeFiles(join(state, '.claudecluster-redis'), { 'redis.pid': '1', 'appendonly.aof': 'jobs' });
  const script = `import mmap, sys
file = open(sys.argv[1], 'r+b')
pages = mmap.mmap(file.fileno(), 0)
for line in sys.stdin:
    pages[0:3] = line[0:3].encode()
    print(flush=True)`;
  const mapper = spawn('python3', ['-c', script, join(state, 'mapped')]);
  onTestFinished(() => void mapper.kill());
  const writeMapped = (text: string) => Promise.all([once(mapper.stdout, 'data'), mapper.stdin.write(`${text}\n`)]);
  await writeMapped('one');
  await settle();
  writeFiles(state, { 'same-second': 'old' });
  await copy();

  await writeMapped('two');
  rewriteUnseen(join(state, 'same-second'), 'new');
  for (const dir of dirs) {
    rewriteUnseen(join(dir, 'restored-mtime'), 'new');
    fs.rmSync(join(dir, 'twin'));
    execFileSync('cp', ['-p', join(dir, 'linked'), join(dir, 'twin')]);
    rewriteUnseen(join(dir, 'twin'), 'new');
  }
  // Only a pass that read this file would repair it.
  rewriteUnseen(join(partial, 'unchanged'), 'odd');
  await settle();
  await source.seal();
  await copy('last');
  expect(source.database.stop).toHaveBeenCalled();

  await target.stopService();
  await target.perform({ does: 'swap', aside: move, to: 'restored' });
  const read = (path: string): string => fs.readFileSync(join(target.state, path), 'utf8');
  expect(['mapped', 'same-second', 'unchanged'].map(read)).toEqual(['two', 'new', 'odd']);
  for (const dir of ['.', database])
    expect(['restored-mtime', 'twin', 'linked'].map((name) => read(join(dir, name)))).toEqual(['new', 'new', 'old']);
  expect(Object.keys(describeTree(target.state)).filter((path) => /pid|lock|aof/.test(path))).toEqual([
    '.claudecluster-redis/appendonly.aof',
  ]);
  expect(fs.readdirSync(target.store)).toEqual([move]);
});

it('nothing is trusted that an interrupted pass has touched, or that was listed before a reboot of the source', async () => {
  const { source, target, attempt, copy, partial } = await createRoute();
  const { state } = source;
  writeFiles(state, { changed: 'old', unchanged: 'old' });
  await settle();
  await copy();
  rewriteUnseen(join(state, 'changed'), 'new');
  fs.writeFileSync(join(state, 'large'), randomBytes(8 << 20));
  await settle();
  target.link.bytesLeft = 4 << 20;
  const interrupted = { state: 'failed', hasLostPeer: true };
  expect(await attempt('hot')).toMatchObject({ sent: interrupted, received: interrupted });

  // After a power cut, a file may have its times without its data.
  fs.writeFileSync(join(partial, 'changed'), '\0\0\0');
  execFileSync('touch', ['-r', join(state, 'changed'), join(partial, 'changed')]);
  target.link.bytesLeft = Number.POSITIVE_INFINITY;
  await copy();
  expect(describeTree(partial)).toEqual(describeTree(state));

  rewriteUnseen(join(partial, 'unchanged'), 'odd');
  source.conductor.bootId = 'another boot';
  expect(await copy()).toEqual({ copiedBytes: 3, totalBytes: (8 << 20) + 6 });
  expect(describeTree(partial)).toEqual(describeTree(state));
});

it('the progress and the result count neither holes nor hard links, as the plan does', async () => {
  const { source, target, copy } = await createRoute();
  const file = join(source.state, 'sparse');
  fs.writeFileSync(file, randomBytes(1 << 20));
  fs.truncateSync(file, 64 << 20);
  fs.linkSync(file, join(source.state, 'link'));
  const { copiedBytes, totalBytes } = await copy();
  expect(totalBytes).toBe(fs.statSync(file).blocks * 512);
  expect(target.progress.map(({ step }) => step)).toContain('copying');
  const figures = target.progress.flatMap((one) => [one.bytes ?? 0, one.totalBytes ?? 0]);
  expect(Math.max(copiedBytes, ...figures)).toBe(totalBytes);
});

it('a hot pass succeeds while the service deletes and shortens its files', async () => {
  const { source, copy } = await createRoute();
  const churn = `for (let n = 0; ; n += 1) {
    fs.mkdirSync('d' + (n % 50), { recursive: true });
    fs.writeFileSync('d' + (n % 50) + '/' + n, Buffer.alloc(100_000, n));
    fs.rmSync('d' + ((n + 25) % 50), { recursive: true, force: true });
    fs.writeFileSync('log', Buffer.alloc((n % 2) * 2_000_000, n));
  }`;
  const service = spawn(process.execPath, ['-e', churn], { cwd: source.state });
  onTestFinished(() => void service.kill());
  await eventually('the first files', () => fs.readdirSync(source.state).length > 20);
  for (let count = 0; count < 3; count += 1) await expect(copy()).resolves.toBeDefined();
});

it.each(['file', 'directory'])('a %s that the service cannot read is an obstacle, and fails a pass', async (kind) => {
  const { source, attempt } = await createRoute();
  writeFiles(join(source.state, 'directory'), { other: 'data' });
  writeFiles(source.state, { file: 'data' });
  fs.chmodSync(join(source.state, kind), 0);
  const { obstacles } = await source.perform({ does: 'survey', salt: move });
  expect(obstacles).toEqual([
    { seen: expect.stringContaining(`in "${source.state}"`), next: expect.stringContaining('chmod') },
  ]);
  const { sent, received } = await attempt('hot');
  expect([sent, received]).toMatchObject([
    { why: expect.stringMatching(/cannot read|Permission denied/) },
    { state: 'failed' },
  ]);
});

it('a link in the copy never leads a later pass out of it', async () => {
  const { source, copy, partial } = await createRoute();
  const outside = tempDir('outside');
  writeFiles(outside, { file: 'foreign' });
  const before = describeTree(outside);
  const names = ['uploads', database].map((name) => join(source.state, name));
  for (const name of names) fs.symlinkSync(outside, name);
  await copy();
  for (const name of names) {
    fs.rmSync(name);
    writeFiles(name, { file: 'own' });
  }
  await copy();
  expect([describeTree(outside), describeTree(partial)]).toEqual([before, describeTree(source.state)]);
});

it('a last pass needs the seal and an idle service, and its repetition changes nothing', async () => {
  const { source, target, from, attempt, copy } = await createRoute();
  writeFiles(source.state, { file: 'data' });
  const failed = (why: string) => ({ sent: { why: expect.stringContaining(why) }, received: { state: 'failed' } });
  expect(await attempt('last')).toMatchObject(failed('has not sealed'));
  await source.seal();
  source.conductor.findRunning = async () => ['a worker'];
  expect(await attempt('last')).toMatchObject(failed('a worker still runs'));
  await expect(target.perform({ does: 'swap', aside: partialCopyId, to: 'restored' })).rejects.toThrow('no longer');

  source.conductor.findRunning = async () => [];
  expect(await copy('last')).toEqual({ copiedBytes: 4, totalBytes: 4 });
  writeFiles(source.state, { file: 'other' });
  const again = await target.perform({ does: 'receive', move, pass: 'last', from, sender: newId() });
  expect(again).toEqual({ copiedBytes: 4, totalBytes: 4 });
  expect(fs.readFileSync(join(target.store, move, 'state/file'), 'utf8')).toBe('data');
});

describe('the stream of a pass', () => {
  async function offer() {
    const { source, target, from } = await createRoute();
    const task = { does: 'send', move, pass: 'hot', to: 'n2' } as const;
    const sender = await source.order(task);
    const { signal } = new AbortController();
    const open = (tls: Tls, id = sender) =>
      openMovingData(from, { service: 'shop', sender: id }, { tls, proto, signal });
    return { source, target, task, sender, open };
  }
  function sending(frame: Buffer): Duplex {
    const [near, far] = duplexPair();
    far.end(frame).resume();
    return near;
  }

  it('is only for the target of a task that the leader has started, and only once', async () => {
    const { source, target, task, sender, open } = await offer();
    const others = [
      tlsFor(fixture.ca, 'node', 'n3'),
      tlsFor(fixture.ca, 'operator', 'n2'),
      tlsFor(fixture.ca, 'deployer', 'n2'),
    ];
    for (const tls of await Promise.all(others)) await expect(open(tls)).rejects.toMatchObject({ code: 'denied' });
    await expect(open(target.tls, newId())).rejects.toMatchObject({ code: 'not-found' });
    const carry = await open(target.tls);
    source.relay.begin('shop', sender, task);
    await expect(open(target.tls)).rejects.toMatchObject({ code: 'denied' });
    await carry(sending(encodeFrame('endOfInput')));
    expect(await source.ended(sender)).toMatchObject({ state: 'succeeded' });
  });

  it.each([{ part: '../..' }, { part: 'files', capabilities: 'L --copy-links' }])(
    'takes no argument from the receiver: %j',
    async (request) => {
      const { source, target, sender, open } = await offer();
      await (await open(target.tls))(sending(encodeFrame('command', JSON.stringify({ capabilities: '', ...request }))));
      expect(await source.ended(sender)).toMatchObject({ why: 'n2 sent an invalid message' });
    },
  );

  it('ends with its task when the next pass starts', async () => {
    const { source, target, task, sender, open } = await offer();
    const next = await source.order(task);
    expect(await source.ended(sender)).toMatchObject({ why: 'stopped before it finished' });
    await expect(open(target.tls)).rejects.toThrow('lost the connection to');
    await (await open(target.tls, next))(sending(encodeFrame('endOfInput')));
    expect(await source.ended(next)).toMatchObject({ state: 'succeeded' });
  });
});

it('the old data is set aside once, also after a power cut and after a swap has brought it back', async () => {
  const { source } = await createRoute();
  const { state, store } = source;
  const setAside = () => source.perform({ does: 'set-aside', move });
  writeFiles(state, { file: 'data' });
  await expect(setAside()).rejects.toThrow('has not sealed');
  await source.seal();
  const path = join(store, move, 'state');
  expect(await setAside()).toEqual({ path });
  // The power failed right after the exchange.
  fs.rmSync(join(dirname(path), 'exchanged'));
  expect([await setAside(), fs.readdirSync(state), fs.readdirSync(path)]).toEqual([{ path }, [], ['file']]);
  await expect(source.perform({ does: 'send', move, pass: 'last', to: 'n2' })).rejects.toThrow('lies aside');

  await source.perform({ does: 'swap', aside: move, to: 'replaced' });
  expect([await setAside(), fs.readdirSync(state)]).toEqual([{ path: null }, ['file']]);
});

it('a survey creates no data, and names what a copy would lack', async () => {
  const { source, target, copy } = await createRoute();
  const survey = { does: 'survey', salt: move } as const;
  expect(await target.perform(survey)).toMatchObject({ files: 0, partialBytes: 0, obstacles: [], data: {} });
  expect([fs.existsSync(target.state), fs.readdirSync(target.store)]).toEqual([false, []]);

  writeFiles(source.state, { upload: 'x'.repeat(100_000) });
  await copy();
  writeFiles(join(source.state, database), { PG_VERSION: '9\n' });
  fs.mkdirSync(join(source.state, database, 'pg_tblspc'));
  fs.symlinkSync('/opt/tables', join(source.state, database, 'pg_tblspc/16384'));
  fs.symlinkSync(tempDir('volume'), join(source.state, 'media'));
  fs.writeFileSync(source.conductor.envFile, 'A=1\nB=2\n');
  fs.writeFileSync(target.conductor.envFile, '# The same.\nB="2"\nA=1\n');
  const [from, to] = [await source.perform(survey), await target.perform(survey)];
  expect(from).toMatchObject({
    files: 4,
    data: { postgres: { major: 9 } },
    notes: [expect.stringContaining('extensions')],
  });
  expect(from.obstacles.map(({ seen }) => seen)).toEqual(
    ['tablespace', 'media'].map((word) => expect.stringContaining(word)),
  );
  expect(Math.min(from.bytes, to.partialBytes)).toBeGreaterThan(100_000);
  expect(to.environment.digest).toBe(from.environment.digest);
  expect((await target.perform({ ...survey, salt: newId() })).environment.digest).not.toBe(from.environment.digest);
});
