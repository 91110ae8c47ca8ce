/** Builds from the client to real scripts, and to programs that misbehave. The test plays the host's service manager. */
import { randomBytes } from 'node:crypto';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { forwardPort } from '../../test/support/gateways.ts';
import { createFixture, type Fixture, tlsFor } from '../../test/support/grpc-fixture.ts';
import { alive } from '../../test/support/processes.ts';
import { waitFor as waitAtMost } from '../../test/support/wait.ts';
import { systemClock } from '../adapters/system-clock.ts';
import { type BuildDeps, createBuilds } from '../agent/services/builds/builds.ts';
import { createServiceTransfers } from '../agent/services/releases/transfers.ts';
import { ClusterError } from '../errors.ts';
import { importList } from '../guard/service/releases/import.ts';
import { markDamaged } from '../guard/trial/release-integrity.ts';
import type { BuildOrder, BuildRecipe } from '../ports/builds.ts';
import type { InstanceSummary } from '../ports/services.ts';
import { sendRelease } from '../release/exchange.ts';
import { incomingFiles } from '../release/incoming.ts';
import { pathIn, type ReleaseSource } from '../release/list.ts';
import { runListJob } from '../release/list-transfer.ts';
import { readSpec } from '../release/service-tree.ts';
import { releasePath } from '../release/store.ts';
import { listOfTree } from '../release/stored-list.ts';
import { hashRecords, hashServiceTreeSync } from '../release/tree-hash.js';
import { changedDuringUpload } from '../release/upload.ts';
import { serveBuild } from '../sandbox/build/serve.ts';
import { createServiceBase, createServiceInbox, emptyRelease } from '../services/base-directory.ts';
import type { BuildWatch } from '../services/build-protocol.ts';
import { spoolName } from '../services/build-protocol.ts';
import { readFrames, writeFrame } from '../services/one-off-protocol.ts';
import type { BuildEnd, HostRequest, ServiceHost } from '../services/service-host.ts';
import { writeServiceTree } from '../services/testing/service-tree.ts';
import { buildsOn } from './build-call.ts';
import { loadProto } from './proto.ts';

const proto = loadProto();
const minuteMs = 60_000;
const waitFor = <T>(what: string, condition: () => T | null | false) =>
  waitAtMost(what, condition, { timeoutMs: 20_000 });
vi.setConfig({ testTimeout: 60_000 });
const logger = { debug() {}, info() {}, warn() {}, error() {}, child: () => logger };
let fixture: Fixture;
beforeAll(async () => {
  fixture = await createFixture();
}, 120_000);
afterAll(() => fixture.close());

function pack(files: Record<string, string> = {}, prepare = (_dir: string): void => {}) {
  const dir = mkdtempSync(join(fixture.base, 'source-'));
  prepare(dir);
  writeServiceTree(dir, {}, { 'server.js': '', ...files });
  const list = listOfTree({ path: dir, tree: hashServiceTreeSync(dir) });
  const source: ReleaseSource = { list, locate: ({ path }) => ({ file: pathIn(dir, path) }) };
  return { ...source, spec: readSpec(dir) ?? expect.unreachable() };
}

/** No honest packer lists such a link, so a harmless one is replaced in the list. */
function packWithLink(): ReleaseSource {
  const { list, locate } = pack({}, (dir) => symlinkSync('xx/xx/data/secrets', join(dir, 'link')));
  const records = Buffer.from(list.records.toString('latin1').replace('xx/xx/', '../../'), 'latin1');
  const hash = hashRecords(records, 'service');
  const stamp = Buffer.from(list.stamp.toString().replace(list.hash, hash));
  return { list: { ...list, records, hash, stamp }, locate };
}

type Program = (socket: Socket) => unknown;

/** A daemon with an inbox and a store, as on an installed host. */
async function createHost(program?: Program) {
  const root = mkdtempSync(join(fixture.base, 'host-'));
  const [base, inbox] = [join(root, 'store', 'shop'), join(root, 'inbox', 'shop')];
  for (const dir of ['store', 'inbox']) mkdirSync(join(root, dir));
  const state = {
    laterMs: 0,
    end: null as BuildEnd | null,
    requests: [] as HostRequest[],
    onSpool(_file: string): void {},
  };
  const clock = { ...systemClock, nowMs: () => systemClock.nowMs() + state.laterMs };
  const dirs = { workDir: join(root, 'work'), cacheDir: join(root, 'cache'), spoolDir: root };
  const real: Program = (socket) =>
    serveBuild(socket, { ...dirs, secrets: { TOKEN: 'hunter2hunter2' }, env: { PATH: '/usr/bin:/bin' } });
  let running: unknown;
  const buildSocket = (_: string, id: string): string => join(root, `${id}.sock`);
  const request: ServiceHost['request'] = async (name, change) => {
    state.requests.push(change);
    if (change.verb === 'stop-build' && program === undefined) await running;
    if (change.verb === 'import' && change.release !== emptyRelease) {
      const file = join(root, spoolName(change.release));
      const isSpooled = !existsSync(incomingFiles(inbox, change.release).contents);
      if (isSpooled) state.onSpool(file);
      const spool = isSpooled ? { open: () => openSync(file, 'r'), remove: () => rmSync(file) } : undefined;
      await importList({ base, inbox, hash: change.release, share: true, spool, bytesMax: 2 ** 30, reserveBytes: 0 });
    }
    if (change.verb !== 'start-build') return;
    createServiceBase(base);
    const server = createServer((socket) => {
      server.close();
      running = (program ?? real)(socket.on('error', () => {}));
    }).listen(buildSocket(name, change.id));
  };
  const host = {
    names: () => ['shop'],
    baseOf: () => base,
    inboxOf: () => [createServiceInbox(inbox), inbox][1] as string,
    request,
    buildSocket,
    buildEnd: () => state.end,
  };
  const shared = { nodeId: 'n1', host, clock, logger, reserveBytes: 0 };
  const releases = createServiceTransfers({
    ...shared,
    inboxes: join(root, 'inbox'),
    runListJob,
    pushBytesMax: undefined,
    transfersWith: () => expect.unreachable(),
  });
  const deps: BuildDeps = { ...shared, releases, own: root };
  const builds = createBuilds(deps);
  const { address } = await fixture.serve({ nodeServices: { build: builds.run } });

  async function prepare(script = 'true', source = pack(), more: Partial<BuildRecipe> = {}) {
    const id = randomBytes(8).toString('hex');
    const recipe = { script, secrets: ['TOKEN'], timeoutMs: 20 * minuteMs, ...more };
    const order: BuildOrder = { id, spec: source.spec, recipe, source: source.list.hash, hosts: [], bytesMax: 2 ** 25 };
    await builds.prepare('shop', order, '');
    const chunks: Uint8Array[] = [];
    const run = (watch: Partial<BuildWatch> = {}, service = 'shop', tls = fixture.operator) =>
      buildsOn({ nodeId: 'n1', address }, { tls, proto })({ service, id }, source, {
        log: (chunk) => void chunks.push(chunk),
        ...watch,
      });
    const output = (): string => Buffer.concat(chunks).toString();
    const shows = (text: string | RegExp) => waitFor(`the output ${text}`, () => output().match(text));
    return { id, run, output, shows };
  }
  const count = (verb: string): number => state.requests.filter((one) => one.verb === verb).length;
  const stored = (): string[] => readdirSync(join(base, 'releases')).filter((name) => name !== emptyRelease);
  return { address, root, base, state, deps, releases, builds, prepare, count, stored };
}

describe('a build with the real program', () => {
  it('becomes a release of the host, and shows its output with secrets masked', async () => {
    const host = await createHost();
    const source = pack({ 'in.txt': randomBytes(1 << 20).toString('hex') });
    const build = await host.prepare('echo "with $TOKEN"; rev in.txt > out.txt', source, { memoryBytes: 2 ** 28 });
    const { release, bytesTransferred } = await build.run();
    expect(readFileSync(join(releasePath(host.base, release), 'out.txt')).length).toBeGreaterThanOrEqual(2 << 20);
    expect(host.builds.result('shop', build.id)).toEqual({ release, notes: [] });
    expect(bytesTransferred).toBeGreaterThan(1 << 20);
    expect(build.output()).toMatch(/^with (?!hunter2)/m);
    expect(host.state.requests[0]).toMatchObject({ verb: 'start-build', names: ['TOKEN'], memoryBytes: 2 ** 28 });
    expect(host.count('stop-build')).toBe(1);
  });

  it('delivers the last line of a failed script to a slow client, then the error, and stores nothing', async () => {
    const host = await createHost();
    const build = await host.prepare('for n in $(seq 60); do echo $n; sleep 0.02; done; echo the cause; exit 3');
    let output = '';
    const log = async (chunk: Uint8Array): Promise<void> => {
      await waitFor('the end of the build', () => host.count('stop-build') > 0 && !host.builds.isActive('shop'));
      output += Buffer.from(chunk).toString();
    };
    const failure = { code: 'release-invalid', message: expect.stringContaining('3'), detail: { nodeId: 'n1' } };
    await expect(build.run({ log })).rejects.toMatchObject(failure);
    expect(output).toContain('60\nthe cause\n');
    expect(host.stored()).toEqual([]);
    expect(() => host.builds.result('shop', build.id)).toThrow('has no result');
  });

  it('waits for another one, which ends when its client leaves', async () => {
    const host = await createHost();
    const [first, second, third] = [
      await host.prepare('echo pid $$; sleep 600'),
      await host.prepare(),
      await host.prepare(),
    ];
    const [leaves, givesUp] = [new AbortController(), new AbortController()];
    const cancelled = expect(first.run({ signal: leaves.signal })).rejects.toThrow('cancelled');
    const [, pid] = await first.shows(/pid (\d+)/);
    const abandoned = expect(second.run({ signal: givesUp.signal })).rejects.toThrow('cancelled');
    const result = third.run();
    await Promise.all([second, third].map(({ shows }) => shows('waiting for another build on n1')));
    expect(host.count('start-build')).toBe(1);
    givesUp.abort();
    await abandoned;
    leaves.abort();
    await cancelled;
    expect(host.stored()).toEqual([]);
    expect([(await result).release]).toEqual(host.stored());
    expect([alive(Number(pid)), host.count('start-build')]).toEqual([false, 2]);
  });

  it('is stopped when the disk reaches its reserve, and the host then takes no other', async () => {
    const host = await createHost();
    const build = await host.prepare('echo begun; sleep 600');
    const stopped = expect(build.run()).rejects.toMatchObject({ code: 'disk' });
    await build.shows('begun');
    host.deps.reserveBytes = 2 ** 52;
    await stopped;
    await expect(host.prepare()).rejects.toMatchObject({ code: 'unavailable' });
  });

  it('does not rely on a file of a release that is marked as damaged', async () => {
    const host = await createHost();
    const source = pack({ 'library.js': 'intact' });
    const { release } = await (await host.prepare('true', source)).run();
    const file = join(releasePath(host.base, release), 'library.js');
    const { mode, mtime } = statSync(file);
    chmodSync(file, 0o644);
    writeFileSync(file, 'broken');
    chmodSync(file, mode);
    utimesSync(file, mtime, mtime);
    markDamaged(host.base, { release, why: '', at: '' });
    const next = await (await host.prepare('touch new', source)).run();
    expect(readFileSync(join(releasePath(host.base, next.release), 'library.js'), 'utf8')).toBe('intact');
  });

  it('stores nothing if the contents that it has left for root differ from its list', async () => {
    const host = await createHost();
    host.state.onSpool = (file) => writeFileSync(file, readFileSync(file, 'utf8').replace('honest', 'forged'));
    await expect((await host.prepare('true', pack({ 'a.js': 'honest' }))).run()).rejects.toThrow(
      'a.js changed after the build',
    );
    expect([host.stored(), host.count('stop-build')]).toEqual([[], 1]);
  });

  it('names a file that changes during the upload', async () => {
    const host = await createHost();
    const source = pack({ 'a.js': 'packed' });
    const entry = source.list.entries.find(({ path }) => path === 'a.js') ?? expect.unreachable();
    writeFileSync((source.locate(entry) as { file: string }).file, 'edited');
    await expect((await host.prepare('true', source)).run()).rejects.toThrow('a.js changed during the upload');
    await waitFor('the end of the build', () => !host.builds.isActive('shop'));
  });
});

it('a silent build keeps its connection in use, so that NAT does not drop it', async () => {
  const host = await createHost((socket) => writeFrame(socket.resume(), 'stderr', 'begun'));
  const [{ id }, nat, leaves] = [await host.prepare(), await forwardPort(host.address), new AbortController()];
  const log = vi.fn();
  const watch = { signal: leaves.signal, log };
  const run = buildsOn(
    { nodeId: 'n1', address: nat.address },
    { tls: fixture.operator, proto, channel: { keepaliveMs: 1_000 } },
  );
  const cancelled = expect(run({ service: 'shop', id }, pack(), watch)).rejects.toThrow('cancelled');
  await waitFor('the output', () => log.mock.calls.length > 0);
  for (let pings = 0, bytes = nat.received(); pings < 3; pings += 1, bytes = nat.received())
    await waitFor('a ping', () => nat.received() > bytes);
  leaves.abort();
  await cancelled;
});

describe('a ticket', () => {
  it('runs once, only for its service, and only for a deployer of that service', async () => {
    const host = await createHost();
    const build = await host.prepare();
    const [ofShop, viewer] = [await tlsFor(fixture.ca, 'app-deployer', 'ci'), await tlsFor(fixture.ca, 'viewer', 'tv')];
    await expect(build.run({}, 'blog', ofShop)).rejects.toMatchObject({ code: 'denied' });
    await expect(build.run({}, 'blog')).rejects.toMatchObject({ code: 'not-found' });
    for (const tls of [viewer, fixture.node])
      await expect(build.run({}, 'shop', tls)).rejects.toMatchObject({ code: 'denied' });
    await build.run({}, 'shop', ofShop);
    await expect(build.run()).rejects.toMatchObject({ code: 'not-found', detail: { seen: 'it was started before' } });
    expect(() => host.builds.result('blog', build.id)).toThrow('has no result');
    expect(host.count('start-build')).toBe(1);
  });

  it('expires unused, and gives way to many newer ones', async () => {
    const host = await createHost();
    const [displaced, expired] = [await host.prepare(), await host.prepare()];
    for (let more = 0; more < 15; more += 1) await host.prepare();
    await expect(displaced.run()).rejects.toMatchObject({ code: 'not-found' });
    host.state.laterMs = 6 * minuteMs;
    expect(host.builds.isActive('shop')).toBe(false);
    await expect(expired.run()).rejects.toMatchObject({ code: 'not-found' });
  });
});

it('a long build of a new service is hidden from the leader and kept, until an hour after its end', async () => {
  const host = await createHost();
  const shown = () => Object.keys(host.releases.withoutUploads({ shop: { state: 'absent' } as InstanceSummary }));
  const cleanUpAfter = async (minutes: number): Promise<number> => {
    host.state.laterMs += minutes * minuteMs;
    await host.releases.cleanUp(async () => false);
    return host.count('remove');
  };
  expect(shown()).toEqual(['shop']);
  const go = join(host.root, 'go');
  const build = await host.prepare(`echo begun; until [ -e ${go} ]; do sleep 0.05; done`, pack(), {
    timeoutMs: 300 * minuteMs,
  });
  expect(shown()).toEqual([]);
  const result = build.run();
  await build.shows('begun');
  expect([await cleanUpAfter(120), shown()]).toEqual([0, []]);
  writeFileSync(go, '');
  await result;
  expect([await cleanUpAfter(59), shown()]).toEqual([0, []]);
  expect([await cleanUpAfter(2), shown()]).toEqual([1, ['shop']]);
  expect(() => host.builds.result('shop', build.id)).toThrow('has no result');
});

/** Claims that it has built `release`, and sends `source`. */
const sending =
  (source: ReleaseSource, release = source.list.hash, notes: string[] = []): Program =>
  async (socket) => {
    const input = new PassThrough();
    const output = new Writable({
      write: (chunk, _, done) => void writeFrame(socket, 'stdout', chunk).then(() => done()),
    });
    void writeFrame(socket, 'received');
    let isSending = false;
    for await (const { kind, data } of readFrames(socket)) {
      if (kind === 'stdin' && isSending) input.write(data);
      if (kind !== 'endOfInput' || isSending) continue;
      isSending = true;
      await writeFrame(socket, 'built', JSON.stringify({ release, notes }));
      sendRelease(source, { input, output, signal: new AbortController().signal }, changedDuringUpload).catch(() => {});
    }
  };

describe('a program in the place of the real one', () => {
  const built = JSON.stringify({ release: 'a'.repeat(64), notes: [] });
  const frames =
    (...all: [Parameters<typeof writeFrame>[1], (string | Buffer)?][]): Program =>
    (socket) =>
      all.map(([kind, data]) => writeFrame(socket.resume(), kind, data));
  const otherContent = (): ReleaseSource => ({
    ...pack({ a: 'one' }),
    locate: () => ({ content: Buffer.from('two') }),
  });

  it.each<[string, () => Program, RegExp]>([
    ['an oversized frame', () => (socket) => socket.write(Buffer.alloc(100, 255)), /without a result/],
    ['a result that is not JSON', () => frames(['received'], ['built', '{']), /its protocol/],
    ['a path as its hash', () => frames(['received'], ['built', '{"release":"../x","notes":[]}']), /its protocol/],
    ['a result before it has the source', () => frames(['built', built]), /its protocol/],
    ['two results', () => frames(['received'], ['built', built], ['built', built]), /its protocol/],
    ['an error that is not JSON', () => frames(['failed', 'oops']), /its protocol/],
    ['too much for the client', () => frames(['stdout', Buffer.alloc(3 << 20)]), /its protocol/],
    [
      'garbage as its release',
      () => frames(['received'], ['built', built], ['stdout', Buffer.alloc(64, 255)]),
      /transfer/,
    ],
    ['a release with another hash', () => sending(pack(), 'a'.repeat(64)), /hash|match/],
    ['other contents than it lists', () => sending(otherContent()), /transfer|damaged|differ|match/],
    ['a link that leaves the release', () => sending(packWithLink()), /link leaves the release/],
  ])('is stopped, and stores nothing, if it sends %s', async (_, program, message) => {
    const host = await createHost(program());
    host.state.end = { cause: 'other', why: 'exit code 0' };
    await expect((await host.prepare()).run()).rejects.toThrow(message);
    expect([host.stored(), host.count('stop-build')]).toEqual([[], 1]);
  });

  it('cannot put escape sequences, long texts or the codes of the cluster into notes and errors', async () => {
    const text = `\u001b[2J${'x'.repeat(5_000)}`;
    const cleaned = ` [2J${'x'.repeat(996)}`;
    const source = pack();
    const noted = await createHost(sending(source, source.list.hash, Array(500).fill(text)));
    expect((await (await noted.prepare()).run()).notes).toEqual(Array(20).fill(cleaned));
    const error = new ClusterError('not-leader', text, {
      nodeId: 'n7',
      next: text,
      leader: { nodeId: 'x', address: 'x:1' },
    });
    const failing = await createHost(frames(['failed', JSON.stringify(error)]));
    const thrown = await (await failing.prepare()).run().catch((one: ClusterError) => one.toJSON());
    expect(thrown).toEqual({ code: 'release-invalid', message: cleaned, next: cleaned, nodeId: 'n1' });
  });

  it('has its endless output cut, except for the last lines', async () => {
    const host = await createHost(async (socket) => {
      for (let megabytes = 0; megabytes < 20; megabytes += 1)
        await writeFrame(socket.resume(), 'stderr', Buffer.alloc(1 << 20, 'noise\n'));
      await writeFrame(socket, 'stderr', '\nthe cause\n');
      await writeFrame(socket, 'failed', JSON.stringify(new ClusterError('release-invalid', 'failed')));
    });
    const build = await host.prepare();
    await expect(build.run()).rejects.toThrow('failed');
    expect(build.output().length).toBeLessThan(17 << 20);
    expect(build.output().slice(16 << 20)).toMatch(/exceeds 16 MiB.*\nthe cause\n$/s);
  });

  it.each<[string, Program]>([
    ['stays silent', () => {}],
    ['never sends its release', frames(['received'], ['built', built])],
    [
      'floods a client that does not read',
      async (socket) => {
        while (!socket.destroyed) await writeFrame(socket, 'stderr', Buffer.alloc(1 << 16));
      },
    ],
  ])('is stopped after the timeout if it %s', async (_, program) => {
    let isConnected = false;
    const host = await createHost((socket) => {
      isConnected = true;
      program(socket);
    });
    const log = async (): Promise<void> => void (await waitFor('the stop', () => host.count('stop-build') > 0));
    const ended = expect((await host.prepare()).run({ log })).rejects.toThrow('did not end within 1200s');
    await waitFor('the connection', () => isConnected);
    host.state.laterMs = 40 * minuteMs;
    await ended;
  });

  it.each<[BuildEnd, string, RegExp]>([
    [{ cause: 'memory', limitBytes: 2 ** 29 }, 'release-invalid', /out of memory.*512 MiB.*buildMemory/],
    [{ cause: 'host-memory' }, 'release-invalid', /out of memory.*n1 had none left/],
    [{ cause: 'timeout' }, 'release-invalid', /within 1200s.*buildTimeout/],
    [{ cause: 'disk' }, 'disk', /too little disk space/],
    [{ cause: 'other', why: 'SIGKILL' }, 'unavailable', /without a result.*SIGKILL/],
  ])('is explained by the host if it ends in the middle of its release with %j', async (end, code, text) => {
    const host = await createHost(async (socket) => {
      await Promise.all(frames(['received'], ['built', built])(socket) as Promise<void>[]);
      socket.end();
    });
    host.state.end = end;
    const thrown = await (await host.prepare()).run().catch((one: ClusterError) => one.toJSON());
    expect(thrown).toMatchObject({ code });
    expect(JSON.stringify(thrown)).toMatch(text);
  });
});
