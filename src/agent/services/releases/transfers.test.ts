import { randomBytes } from 'node:crypto';
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Transform } from 'node:stream';
import { brotliCompressSync } from 'node:zlib';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../adapters/system-clock.ts';
import { switchLink } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import { importList } from '../../../guard/service/releases/import.ts';
import { markDamaged, readDamage } from '../../../guard/trial/release-integrity.ts';
import type { InstanceSummary } from '../../../ports/services.ts';
import type { OpenPipe, Progress } from '../../../ports/transfer.ts';
import { callNode, receiveMessage, sendMessage, sendRelease, type TransferIo } from '../../../release/exchange.ts';
import { removeManifest } from '../../../release/hash.ts';
import { incomingFiles, incomingPath } from '../../../release/incoming.ts';
import { encodeList, pathIn, type ReleaseSource } from '../../../release/list.ts';
import { runListJob } from '../../../release/list-transfer.ts';
import { prepareTree } from '../../../release/prepared-tree.ts';
import { prune } from '../../../release/prune.ts';
import { releasePath } from '../../../release/store.ts';
import { compareRelease, listOfTree } from '../../../release/stored-list.ts';
import { emptyTrash, hasTrash } from '../../../release/trash.ts';
import { removeTree } from '../../../release/tree.ts';
import { hashServiceTreeSync, serviceStampFile } from '../../../release/tree-hash.js';
import { changedDuringUpload, uploadRelease } from '../../../release/upload.ts';
import { verifyRelease } from '../../../release/verify.ts';
import { assetsBeside, assetsIndex, assetsOf } from '../../../services/assets.ts';
import { createServiceBase, createServiceInbox, emptyRelease } from '../../../services/base-directory.ts';
import { writeServiceTree } from '../../../services/testing/service-tree.ts';
import { createServiceTransfers, type ServiceTransfersDeps } from './transfers.ts';

const startS = 1_800_000_000;
const kB = 1_000;
const noise = (bytes: number): string => randomBytes(bytes * 0.75).toString('base64');
const library = noise(400 * kB);
const files = { 'lib/big.js': library, 'site.css': 'green', empty: '' };

/** Nodes that talk through pipes. Each has an inbox and a store, as on an installed host. */
function createCluster() {
  const root = mkdtempSync(join(tmpdir(), 'releases-'));
  onTestFinished(() => removeTree(root).catch(() => removeTree(root)));
  const world = { nowS: startS, laterMs: 0, current: '', cutAfterBytes: Number.POSITIVE_INFINITY };
  const nodes = new Map<string, ReturnType<typeof addNode>>();
  const logger = { debug() {}, info() {}, warn: vi.fn(), error() {}, child: () => logger };

  const pipeTo =
    (nodeId: string, service = 'shop', isOnlyAttempt = false): OpenPipe =>
    ({ direction, hash }) => {
      const { transfers } = nodes.get(nodeId) ?? expect.unreachable();
      let bytes = 0;
      const channel = () =>
        new Transform({
          transform(chunk: Buffer, _encoding, done) {
            bytes += chunk.length;
            done(bytes > world.cutAfterBytes ? new Error('cut') : null, chunk);
          },
        }).on('error', () => void [input.destroy(), output.destroy()]);
      const [input, output] = [channel(), channel()];
      const request = { direction, hash, input, output, isOnlyAttempt };
      const end = transfers.serve(service, request).then(async (served) => {
        input.destroy();
        if (direction === 'push' && served.exitCode === 0) await transfers.finishPush(service, hash);
        return served;
      });
      end.catch(() => {});
      return { input, output, end, bytes: () => bytes };
    };

  function addNode(
    nodeId: string,
    { share = true, ...more }: { share?: boolean } & Partial<ServiceTransfersDeps> = {},
  ) {
    const [baseOf, inboxOf] = ['store', 'inbox'].map((dir) => {
      mkdirSync(join(root, nodeId, dir), { recursive: true });
      return (name: string) => join(root, nodeId, dir, name);
    }) as [(name: string) => string, (name: string) => string];
    const assetRequests: object[] = [];
    const names: string[] = [];
    const transfers = createServiceTransfers({
      nodeId,
      host: {
        names: () => names,
        baseOf,
        adoption: () => (share ? null : ({ asRoot: true } as never)),
        inboxOf: (name) => [createServiceInbox(inboxOf(name)), inboxOf(name)][1] as string,
        async request(name, request) {
          if (request.verb === 'assets') assetRequests.push(request);
          if (request.verb !== 'import' || request.release === emptyRelease) return;
          const [base, inbox, hash] = [baseOf(name), inboxOf(name), request.release];
          createServiceBase(base);
          await importList({ base, inbox, hash, share, layered: true, bytesMax: 2 ** 30, reserveBytes: 0 });
        },
      },
      inboxes: join(root, nodeId, 'inbox'),
      runListJob,
      locate: async () => ({
        current: world.current,
        holdersOf: async (hash) =>
          [...nodes].flatMap(([id, node]) => (existsSync(node.at(hash)) ? { nodeId: id, address: '' } : [])),
      }),
      clock: {
        ...systemClock,
        nowMs: () => systemClock.nowMs() + world.laterMs,
        wallIso: () => new Date(world.nowS * 1_000).toISOString(),
      },
      logger,
      reserveBytes: 0,
      pushBytesMax: undefined,
      transfersWith: (service, from) => pipeTo(from.nodeId, service),
      ...more,
    });
    const [base, inbox] = [baseOf('shop'), inboxOf('shop')];
    const at = (hash: string, path = ''): string => join(releasePath(base, hash), path);
    const node = {
      transfers,
      assetRequests,
      names,
      base,
      inbox,
      at,
      timeOf: (hash: string, path: string) => lstatSync(at(hash, path)).mtimeMs / 1_000,
      inodeOf: (hash: string, path: string) => lstatSync(at(hash, path)).ino,
      upload: (source: ReleaseSource, onProgress?: (progress: Progress) => void, service = 'shop') =>
        uploadRelease({ source, openPipe: pipeTo(nodeId, service), timeoutMs: 60_000, onProgress }),
      /** Sends a release as a build does, without a second attempt. */
      build: (source: ReleaseSource) =>
        callNode(
          {
            openPipe: pipeTo(nodeId, 'shop', true),
            direction: 'push',
            hash: source.list.hash,
            signal: AbortSignal.timeout(60_000),
          },
          (io) => sendRelease(source, io, changedDuringUpload),
        ),
      stage: async (release: string, from: string, more = {}) =>
        (await transfers.stage('shop', { release, from: { nodeId: from, address: '' }, timeoutMs: 60_000, ...more }))
          .bytesTransferred,
      /** Uploads a project and makes it the running release. */
      async deploy(changes: Record<string, string> = {}) {
        const source = pack(changes);
        const bytes = await node.upload(source);
        world.current = source.hash;
        switchLink(join(base, 'dist'), `releases/${source.hash}`);
        return { hash: source.hash, bytes };
      },
      /** Changes a file so that lstat shows nothing. */
      damage(hash: string, path: string) {
        const { mode, size, mtime } = lstatSync(at(hash, path));
        chmodSync(at(hash, path), 0o644);
        writeFileSync(at(hash, path), 'x'.repeat(size));
        chmodSync(at(hash, path), mode);
        utimesSync(at(hash, path), mtime, mtime);
      },
    };
    nodes.set(nodeId, node);
    return node;
  }

  function pack(changes: Record<string, string> = {}, spec = {}) {
    const dir = mkdtempSync(join(root, 'project-'));
    symlinkSync('lib/big.js', join(dir, 'main.js'));
    const { buildHash: hash } = writeServiceTree(dir, spec, { ...files, ...changes });
    const list = listOfTree({ path: dir, tree: hashServiceTreeSync(dir) });
    return { dir, hash, list, locate: ({ path }) => ({ file: pathIn(dir, path) }) } satisfies ReleaseSource &
      Record<string, unknown>;
  }
  return { world, addNode, pack, pipeTo, leader: addNode('n1') };
}

it('a release with layers travels whole, and another node can repair it', async () => {
  const { world, leader, addNode } = createCluster();
  const paths = ['node_modules', 'web/vendor'].flatMap((dir) => Array.from({ length: 500 }, (_, at) => `${dir}/${at}`));
  const { hash } = await leader.deploy(Object.fromEntries(paths.map((path) => [path, path])));
  const other = addNode('n2');
  await other.stage(hash, 'n1');
  await verifyRelease(other.base, hash);
  await removeTree(join(leader.base, 'layers'));
  world.laterMs = 3_600_000;
  await leader.stage(hash, 'n2');
  await verifyRelease(leader.base, hash);
  expect(readdirSync(leader.at(hash, 'web/vendor'))).toEqual([]);
}, 60_000);

it('a release that is staged twice at once is fetched once', async () => {
  const { leader, addNode } = createCluster();
  const { hash } = await leader.deploy();
  const host = addNode('n2');
  const [first, second] = await Promise.all([host.stage(hash, 'n1'), host.stage(hash, 'n1')]);
  expect([first > 0, second]).toEqual([true, 0]);
});

it('the leader hides a built release that it has fetched, as it hides an upload', async () => {
  const { leader, addNode } = createCluster();
  const { hash } = await addNode('n2').deploy();
  const instances = { shop: { state: 'absent' } as InstanceSummary };
  await leader.stage(hash, 'n2');
  expect(leader.transfers.withoutUploads(instances)).toEqual(instances);
  await leader.stage(hash, 'n2', { asUpload: true });
  expect(leader.transfers.withoutUploads(instances)).toEqual({});
});

it('a retired host reports its damage again an hour after an upload that no deployment has followed', async () => {
  const { world, leader } = createCluster();
  const { hash } = await leader.deploy();
  const instances = { shop: { state: 'absent', damaged: [hash] } as InstanceSummary };
  const shownAfter = async (minutes: number): Promise<object> => {
    world.laterMs = minutes * 60_000;
    await leader.transfers.cleanUp(async () => true);
    return leader.transfers.withoutUploads(instances);
  };
  expect([await shownAfter(59), await shownAfter(61)]).toEqual([{}, instances]);
});

it("a host hides what it has built also after the leader's fetch, until a deployment stages it", async () => {
  const { leader, addNode } = createCluster();
  const builder = addNode('n2');
  const endBuild = builder.transfers.reserve('shop', Number.POSITIVE_INFINITY);
  const { hash } = await builder.deploy();
  endBuild();
  const instances = { shop: { state: 'absent' } as InstanceSummary };
  await leader.stage(hash, 'n2', { asUpload: true });
  expect(builder.transfers.withoutUploads(instances)).toEqual({});
  await builder.stage(hash, 'n2');
  expect(builder.transfers.withoutUploads(instances)).toEqual(instances);
});

it('a host hashes a release on request, and then offers no damaged copy for reuse', async () => {
  const { leader } = createCluster();
  const { hash: release } = await leader.deploy();
  leader.damage(release, 'site.css');
  await leader.transfers.inspect('shop', { release });
  for (const request of [{ release, rehash: true as const }, { release }])
    await expect(leader.transfers.inspect('shop', request)).rejects.toMatchObject({ code: 'verify-failed' });
});

describe('a deployment of a changed file', () => {
  it('uploads, fetches and stores only that file', async () => {
    const { leader, addNode } = createCluster();
    const host = addNode('n2');
    const first = await leader.deploy();
    expect(await host.stage(first.hash, 'n1')).toBeGreaterThan(250 * kB);
    const second = await leader.deploy({ 'site.css': 'blue' });
    expect([second.bytes < kB, (await host.stage(second.hash, 'n1')) < kB]).toEqual([true, true]);
    for (const node of [leader, host]) {
      await verifyRelease(node.base, second.hash);
      const shared = (path: string) => node.inodeOf(first.hash, path) === node.inodeOf(second.hash, path);
      expect(['lib/big.js', 'empty', 'site.css', serviceStampFile].map(shared)).toEqual([true, true, false, false]);
      expect(readdirSync(join(node.inbox, 'releases'))).toEqual([]);
      expect(lstatSync(node.at(second.hash, 'lib')).mode & 0o777).toBe(0o555);
    }
  });

  it('sends equal contents once, compressed, and none for a file that has moved', async () => {
    const { leader } = createCluster();
    const { bytes } = await leader.deploy({ 'copy.js': library, 'zeros.bin': '\0'.repeat(5_000 * kB) });
    expect(bytes).toBeLessThan(330 * kB);
    const moved = await leader.deploy({ 'lib/big.js': '', 'elsewhere/big.js': library });
    expect(moved.bytes).toBeLessThan(kB);
    expect(readFileSync(leader.at(moved.hash, 'elsewhere/big.js'), 'utf8')).toBe(library);
  });

  it('shares no file where an application could write to it', async () => {
    const node = createCluster().addNode('n2', { share: false });
    const [first, second] = [await node.deploy(), await node.deploy({ 'site.css': 'blue' })];
    expect(second.bytes).toBeLessThan(kB);
    expect(node.inodeOf(first.hash, 'lib/big.js')).not.toBe(node.inodeOf(second.hash, 'lib/big.js'));
    expect(node.timeOf(second.hash, 'lib/big.js')).toBe(startS);
  });

  it('shares no file whose mode has changed', async () => {
    const { leader, pack } = createCluster();
    const first = await leader.deploy();
    const { dir, locate } = pack();
    chmodSync(join(dir, 'lib/big.js'), 0o555);
    rmSync(join(dir, serviceStampFile));
    const { buildHash } = writeServiceTree(dir);
    await leader.upload({ list: listOfTree({ path: dir, tree: hashServiceTreeSync(dir) }), locate });
    for (const hash of [first.hash, buildHash]) await verifyRelease(leader.base, hash);
  });

  it('learns nothing about the files of another service', async () => {
    const { leader, pack } = createCluster();
    await leader.deploy();
    expect(await leader.upload(pack({}, { name: 'blog' }), undefined, 'blog')).toBeGreaterThan(250 * kB);
  });

  it('finds the contents of a release that an older version installed without a list', async () => {
    const { leader, addNode } = createCluster();
    const first = await leader.deploy();
    await removeManifest(leader.base, first.hash);
    await addNode('n2').stage(first.hash, 'n1');
    const second = await leader.deploy({ 'site.css': 'blue' });
    expect(second.bytes).toBeLessThan(kB);
    expect(leader.inodeOf(second.hash, 'lib/big.js')).toBe(leader.inodeOf(first.hash, 'lib/big.js'));
  });
});

describe('the time of a file', () => {
  it('is the same on every host, stays while the file is unchanged, and grows even if the clock does not', async () => {
    const { leader, addNode, world } = createCluster();
    const host = addNode('n2');
    const times = [];
    for (const [color, nowS] of [
      ['red', startS],
      ['blue', startS],
      ['pink', startS - 99],
      ['red ', startS + 60],
    ] as const) {
      world.nowS = nowS;
      const { hash } = await leader.deploy({ 'site.css': color });
      await host.stage(hash, 'n1');
      expect(host.timeOf(hash, 'site.css')).toBe(leader.timeOf(hash, 'site.css'));
      expect(host.timeOf(hash, 'lib/big.js')).toBe(startS);
      times.push(host.timeOf(hash, 'site.css') - startS);
    }
    expect(times).toEqual([0, 1, 2, 60]);
  });

  it('grows when a file returns to an older content', async () => {
    const { leader } = createCluster();
    await leader.deploy();
    const second = await leader.deploy({ 'site.css': 'blue' });
    const third = await leader.deploy({ other: '' });
    expect(leader.timeOf(third.hash, 'site.css')).toBeGreaterThan(leader.timeOf(second.hash, 'site.css'));
  });

  it('comes from the running release, or from a failed one that already had the new content', async () => {
    const { leader, pack } = createCluster();
    await leader.deploy();
    const failed = pack({ 'site.css': 'blue', added: library.slice(kB) });
    await leader.upload(failed);
    const { hash } = await leader.deploy({ added: library.slice(kB) });
    expect(leader.timeOf(hash, 'site.css')).toBe(startS);
    expect(leader.inodeOf(hash, 'added')).toBe(leader.inodeOf(failed.hash, 'added'));
  });

  it('survives a new leader that has never had the service', async () => {
    const { leader, addNode, world } = createCluster();
    await leader.deploy();
    world.nowS += 60;
    const next = addNode('n2');
    const { hash, bytes } = await next.deploy({ 'site.css': 'blue' });
    expect([bytes < kB, next.timeOf(hash, 'lib/big.js'), next.timeOf(hash, 'site.css')]).toEqual([
      true,
      startS,
      startS + 60,
    ]);
  });

  it('follows the leader on a host that got the same release from a former one', async () => {
    const { leader, addNode, world, pack } = createCluster();
    const former = addNode('n2', { locate: undefined });
    const { hash } = await former.deploy();
    const source = pack();
    const builtAt = '2026-02-02T00:00:00.000Z';
    source.list.stamp = Buffer.from(JSON.stringify({ ...JSON.parse(source.list.stamp.toString()), builtAt }));
    world.nowS += 60;
    const alone = addNode('n3', { locate: undefined });
    await alone.upload(source);
    await leader.stage(hash, 'n3');
    expect(await former.stage(hash, 'n1', { builtAt })).toBeLessThan(kB);
    expect(former.timeOf(hash, 'lib/big.js')).toBe(startS + 60);
    expect(await former.stage(hash, 'n1', { builtAt })).toBe(0);
  });
});

describe('an interrupted upload', () => {
  async function interrupted() {
    const cluster = createCluster();
    const source = cluster.pack({ binary: noise(6_000 * kB) });
    cluster.world.cutAfterBytes = 3_500 * kB;
    await expect(cluster.leader.upload(source)).rejects.toMatchObject({ code: 'transfer-failed' });
    cluster.world.cutAfterBytes = Number.POSITIVE_INFINITY;
    return { ...cluster, source, paths: incomingFiles(cluster.leader.inbox, source.hash) };
  }

  it('resumes in the middle of a file', async () => {
    const { leader, source } = await interrupted();
    const seen: Progress[] = [];
    await leader.upload(source, (progress) => seen.push(progress));
    await verifyRelease(leader.base, source.hash);
    expect(seen[0]).toMatchObject({ files: 0, filesTotal: 3, bytes: 0 });
    expect(seen[0]?.bytesTotal).toBeLessThan(4_500 * kB);
    expect(seen.at(-1)).toMatchObject({ files: 3, bytes: seen[0]?.bytesTotal });
  });

  it.each(['list', 'wanted', 'contents'] as const)(
    'recovers when a power cut has zeroed or cut its %s',
    async (name) => {
      for (const lengthOf of [(size: number) => size, () => 7]) {
        const { leader, source, paths } = await interrupted();
        const { size } = lstatSync(paths[name]);
        truncateSync(paths[name], name === 'contents' && lengthOf(size) === size ? kB : 0);
        truncateSync(paths[name], lengthOf(size));
        await leader.upload(source);
        await verifyRelease(leader.base, source.hash);
      }
    },
  );
});

describe('an upload', () => {
  it.each([
    ['is rewritten', (path: string) => writeFileSync(path, 'GREEN')],
    ['grows', (path: string) => writeFileSync(path, 'greener')],
    ['disappears', (path: string) => rmSync(path)],
  ])('names a file that %s after packing, and installs nothing', async (_, change) => {
    const { leader, pack } = createCluster();
    const source = pack();
    change(join(source.dir, 'site.css'));
    await expect(leader.upload(source)).rejects.toThrow('site.css changed during the upload');
    expect(existsSync(leader.at(source.hash))).toBe(false);
  });

  it.each([
    ['refused', { pushBytesMax: 100 * kB }],
    ['disk', { reserveBytes: Number.MAX_SAFE_INTEGER }],
  ])('fails with %s before any content is sent, and leaves nothing', async (code, limit) => {
    const { addNode, pack } = createCluster();
    const [node, source, onProgress] = [addNode('n2', limit), pack(), vi.fn()];
    await expect(node.upload(source, onProgress)).rejects.toMatchObject({ code });
    expect([onProgress.mock.calls, existsSync(incomingPath(node.inbox, source.hash))]).toEqual([[], false]);
  });

  const block = (bytes: Buffer) => {
    const packed = brotliCompressSync(bytes, { params: { 1: 1 } });
    return Buffer.concat([Buffer.from(packed.length.toString(16).padStart(8, '0'), 'hex'), packed]);
  };
  it.each([
    ['more than the listed sizes', block(Buffer.alloc(500 * kB)), 'transfer-failed'],
    ['a block that expands to 50 MB', block(Buffer.alloc(50_000 * kB)), 'transfer-failed'],
    ['a block of 16 MB', Buffer.from('00ffffff', 'hex'), 'transfer-failed'],
    ['an unknown compression', Buffer.from('0900000100', 'hex'), 'transfer-failed'],
    ['too little', block(Buffer.from('x')), 'transfer-failed'],
    ['other contents', null, 'verify-failed'],
  ])('installs nothing if the client sends %s', async (_, bytes, code) => {
    const { leader, pack, pipeTo } = createCluster();
    const { list, hash } = pack();
    const lie = async (io: TransferIo) => {
      await sendMessage(io, encodeList(list));
      await receiveMessage(io, kB);
      io.output.end(Buffer.concat([bytes ?? block(Buffer.alloc(list.totalBytes)), Buffer.alloc(4)]));
    };
    const call = { openPipe: pipeTo('n1'), direction: 'push', hash, signal: AbortSignal.timeout(60_000) } as const;
    await expect(callNode(call, lie)).rejects.toMatchObject({ code });
    expect(existsSync(leader.at(hash))).toBe(false);
    expect(lstatSync(incomingFiles(leader.inbox, hash).contents).size).toBeLessThanOrEqual(list.totalBytes);
  });

  it('is refused if the release belongs to another service', async () => {
    const { leader, pack } = createCluster();
    await expect(leader.upload(pack({}, { name: 'blog' }))).rejects.toThrow('it belongs to blog');
    expect(readdirSync(join(leader.base, 'releases'))).toHaveLength(1);
  });
});

describe('a node that serves a release', () => {
  it.each([
    ['a directory', '0000000000000000000000'],
    ['a position after the end', '00000000000000000000ff'],
    ['one file twice', '000000000000000000000100000001'],
    ['an offset after the end', '000000ffffffff00000001'],
  ])('refuses a request for %s', async (_, request) => {
    const { leader } = createCluster();
    const { hash } = await leader.deploy();
    const [input, output, signal] = [new PassThrough(), new PassThrough(), AbortSignal.timeout(60_000)];
    const sent = runListJob({ does: 'send', store: leader.base, hash }, { input, output: output.resume(), signal });
    sent.catch(() => {});
    await sendMessage({ input: output, output: input, signal }, Buffer.from(request, 'hex'));
    await expect(sent).rejects.toMatchObject({ detail: { seen: 'the request for contents does not match the list' } });
  });

  it('names a damaged file instead of passing it on', async () => {
    const { leader, addNode } = createCluster();
    const { hash } = await leader.deploy();
    leader.damage(hash, 'site.css');
    await expect(addNode('n2').stage(hash, 'n1')).rejects.toThrow('site.css is damaged on the source node');
  });
});

describe('a shared file that was rewritten with the same size and time', () => {
  async function damaged(options = {}) {
    const cluster = createCluster();
    const node = cluster.addNode('n2', options);
    const { hash: first } = await node.deploy();
    node.damage(first, 'lib/big.js');
    const mark = () => markDamaged(node.base, { release: first, why: '', at: '' });
    return { ...cluster, node, first, mark, next: cluster.pack({ 'site.css': 'blue' }) };
  }

  describe.each(['upload', 'build'] as const)('in the next %s', (send) => {
    it('is linked without a hash, and repaired when that release arrives again', async () => {
      const { node, first, next } = await damaged();
      expect(await node[send](next)).toBeLessThan(kB);
      await node.stage(next.hash, 'n2', { builtAt: '2026-01-01T00:00:00.000Z' });
      await expect(verifyRelease(node.base, next.hash)).rejects.toThrow('lib/big.js has different content');
      await node[send](next);
      for (const hash of [first, next.hash]) await verifyRelease(node.base, hash);
    });

    it('is reported as repaired once, and only after an upload that has repaired it', async () => {
      const { node, next } = await damaged();
      const isRepaired = async () =>
        (await node.transfers.inspect('shop', { release: next.hash, withRepair: true })).repaired;
      await node[send](next);
      expect(await isRepaired()).toBeUndefined();
      await node[send](next);
      await node.transfers.inspect('shop', { release: next.hash });
      expect([await isRepaired(), await isRepaired()]).toEqual([true, undefined]);
      await node[send](next);
      expect(await isRepaired()).toBeUndefined();
    });

    it('is repaired while a release is marked', async () => {
      const { node, first, next, mark } = await damaged();
      mark();
      await node[send](next);
      for (const hash of [first, next.hash]) await verifyRelease(node.base, hash);
    });

    it('is repaired if lstat shows it too', async () => {
      const { node, first, next } = await damaged();
      utimesSync(node.at(first, 'lib/big.js'), 1, 1);
      await node[send](next);
      for (const hash of [first, next.hash]) await verifyRelease(node.base, hash);
    });

    it('is not used where the application can write to it', async () => {
      const { node, next } = await damaged({ share: false });
      await node[send](next);
      await verifyRelease(node.base, next.hash);
    });
  });

  it('is hashed by root while a release is marked, even if the receiver has not asked for it', async () => {
    const { leader, pack } = createCluster();
    const { hash } = await leader.deploy({ 'twin.js': library });
    leader.damage(hash, 'twin.js');
    markDamaged(leader.base, { release: hash, why: '', at: '' });
    const next = pack({ 'twin.js': library, 'site.css': 'blue' });
    expect(await leader.upload(next)).toBeLessThan(kB);
    await verifyRelease(leader.base, next.hash);
  });

  it('never enters a `writable` copy, and the build after the failed one repairs it', async () => {
    const { node, first, pack } = await damaged();
    const withCopy = (color: string) => pack({ 'site.css': color }, { v: 2, writable: ['lib'] });
    await expect(node.build(withCopy('blue'))).rejects.toThrow('no intact copy of lib/big.js');
    await node.build(withCopy('pink'));
    await verifyRelease(node.base, first);
  });

  it.each(['a mark', 'a failed fetch'])(
    'keeps a build from being reused after %s, and the next build repairs it',
    async (sign) => {
      const { leader, node, next, mark, pack } = await damaged();
      await node.build(next);
      if (sign === 'a mark') mark();
      else await expect(leader.stage(next.hash, 'n2')).rejects.toThrow('damaged on the source node');
      await expect(node.transfers.inspect('shop', { release: next.hash })).rejects.toThrow(
        'lib/big.js has different content',
      );
      await node.build(pack({ 'site.css': 'pink' }));
      await verifyRelease(node.base, next.hash);
    },
  );

  it('is fetched again at the deployment after its mark, and repaired in all releases', async () => {
    const { leader } = createCluster();
    const earlier = [await leader.deploy(), await leader.deploy({ 'site.css': 'blue' })].map(({ hash }) => hash);
    const [oldest = ''] = earlier;
    leader.damage(oldest, 'lib/big.js');
    markDamaged(leader.base, { release: oldest, why: '', at: '' });
    for (const hash of earlier) await compareRelease(leader.base, hash);
    // Views of adopted units hold such a link.
    const stamps = earlier.map((hash) => leader.inodeOf(hash, serviceStampFile));
    const { hash } = await leader.deploy({ 'site.css': 'pink' });
    for (const [index, one] of earlier.entries()) {
      await verifyRelease(leader.base, one);
      expect(leader.inodeOf(one, 'lib/big.js')).toBe(leader.inodeOf(hash, 'lib/big.js'));
      expect(leader.inodeOf(one, serviceStampFile)).not.toBe(stamps[index]);
    }
    expect(readDamage(leader.base)).toEqual([]);
  });

  it('is repaired in place when the running release is staged again', async () => {
    const { leader, addNode } = createCluster();
    const host = addNode('n2');
    const hashes = [(await leader.deploy()).hash, (await leader.deploy({ 'site.css': 'blue' })).hash];
    for (const hash of hashes) await host.stage(hash, 'n1');
    const [, running = ''] = hashes;
    switchLink(join(host.base, 'dist'), `releases/${running}`);
    const directory = host.inodeOf(running, 'lib');
    host.damage(running, 'lib/big.js');
    // A rollback compares, and an upload hashes.
    expect(await host.stage(running, 'n1')).toBe(0);
    await host.stage(running, 'n1', { builtAt: '2026-01-01T00:00:00.000Z' });
    for (const hash of hashes) await verifyRelease(host.base, hash);
    expect(host.inodeOf(running, 'lib')).toBe(directory);
  });
});

describe('comparing a release with its list', () => {
  it.each([
    ['another size', (dir: string) => writeFileSync(join(dir, 'site.css'), 'blue')],
    ['the same size at another time', (dir: string) => writeFileSync(join(dir, 'site.css'), 'GREEN')],
    ['another mode', (dir: string) => chmodSync(join(dir, 'site.css'), 0o755)],
    ['a missing file', (dir: string) => rmSync(join(dir, 'empty'))],
    ['a further file', (dir: string) => writeFileSync(join(dir, 'lib/new.js'), '')],
    ['another link', (dir: string) => [rmSync(join(dir, 'main.js')), symlinkSync('empty', join(dir, 'main.js'))]],
    [
      'a link in place of a directory',
      (dir: string) => [renameSync(join(dir, 'lib'), `${dir}-lib`), symlinkSync(`${dir}-lib`, join(dir, 'lib'))],
    ],
  ])('finds %s, and staging repairs it', async (_, change) => {
    const { leader, pack } = createCluster();
    const { hash } = await leader.deploy();
    for (const dir of ['', 'lib']) chmodSync(leader.at(hash, dir), 0o755);
    change(leader.at(hash));
    await expect(compareRelease(leader.base, hash)).rejects.toThrow(/does not match|leaves the release/);
    await leader.upload(pack());
    await verifyRelease(leader.base, hash);
  });

  it('accepts a file that only has another time', async () => {
    const { leader } = createCluster();
    const { hash } = await leader.deploy();
    utimesSync(leader.at(hash, 'site.css'), 1, 1);
    await compareRelease(leader.base, hash);
  });
});

it('pruning only renames a release, and emptying the trash leaves its shared files alone', async () => {
  const { leader } = createCluster();
  const [old, kept] = [await leader.deploy(), await leader.deploy({ 'site.css': 'blue' })];
  expect(await prune(leader.base, 0)).toEqual([old.hash]);
  expect([existsSync(leader.at(old.hash)), lstatSync(leader.at(kept.hash, 'lib/big.js')).nlink]).toEqual([false, 2]);
  await emptyTrash(leader.base);
  expect([hasTrash(leader.base), lstatSync(leader.at(kept.hash, 'lib/big.js')).nlink]).toEqual([false, 1]);
  await verifyRelease(leader.base, kept.hash);
});

describe('assets', () => {
  it('are published by every stage, but not by an upload or for a service without them', async () => {
    const { leader, addNode, pack } = createCluster();
    const other = addNode('n2');
    await other.stage((await leader.deploy()).hash, 'n1');
    const source = pack({}, { v: 2, domain: ['shop.test'], assets: { '/lib': 'lib' } });
    await leader.upload(source);
    await other.stage(source.hash, 'n1', { asUpload: true });
    for (const node of [leader, other, addNode('n3')]) {
      await node.stage(source.hash, 'n1');
      expect(node.assetRequests).toEqual([{ verb: 'assets', release: source.hash }]);
    }
  });

  function keepOld({ base, names }: { base: string; names: string[] }): void {
    const root = assetsBeside(base);
    const entry = { release: 'a'.repeat(64), prefixes: [], unused: { forMs: 0, atMs: 0, bytes: 700 } };
    names.push('blog');
    for (const dir of [assetsOf(root, 'blog'), join(base, '../blog')]) mkdirSync(dir, { recursive: true });
    writeFileSync(assetsIndex(root, 'blog'), JSON.stringify([entry]));
  }

  it.each(['upload', 'fetch'])('of any service make room for a release in its %s', async (way) => {
    const { leader, addNode, pack } = createCluster();
    const full = (): Promise<never> => Promise.reject(new ClusterError('disk', 'not enough disk space'));
    const node: typeof leader = addNode('n2', {
      runListJob: (job, io) => (node.assetRequests.length > 0 ? runListJob(job, io) : full()),
    });
    keepOld(node);
    await (way === 'upload' ? node.upload(pack()) : node.stage((await leader.deploy()).hash, 'n1'));
    expect(node.assetRequests).toEqual([{ verb: 'assets', lackBytes: 700 }]);
  });

  it.each([
    ['once an hour', 0, [0, 0]],
    ['at each cleanup while they use the reserve', 2 ** 52, [700, 700, 700]],
  ])('expire %s', async (_, reserveBytes, lacks) => {
    const { world, addNode } = createCluster();
    const node = addNode('n2', { reserveBytes });
    keepOld(node);
    for (const minutes of [0, 10, 61]) {
      world.laterMs = minutes * 60_000;
      await node.transfers.cleanUp(async () => true);
    }
    expect(node.assetRequests).toEqual(lacks.map((lackBytes) => ({ verb: 'assets', lackBytes })));
  });
});

describe('a release from a prepared tree', () => {
  const many = Object.fromEntries(Array.from({ length: 1_000 }, (_, at) => [`many/${at % 10}/${at}`, `file ${at}`]));
  async function prepared(steps = Number.POSITIVE_INFINITY) {
    const cluster = createCluster();
    const { hash } = await cluster.leader.deploy({ ...many, 'was-dir/a': 'a', 'was-file': 'b', gone: 'c' });
    let left = steps;
    for (const _ of await prepareTree(cluster.leader.base, hash, 0)) if (--left === 0) break;
    return { ...cluster, hash, tree: join(cluster.leader.base, 'prepared', hash) };
  }

  it.each([300, Number.POSITIVE_INFINITY])(
    'is intact, and leaves the earlier one so, after %d steps',
    async (steps) => {
      const { leader, hash, tree } = await prepared(steps);
      const directory = lstatSync(join(tree, 'many/0')).ino;
      const next = await leader.deploy({ ...many, 'was-dir': 'a', 'was-file/b': 'b', 'many/0/0': 'file x' });
      for (const one of [hash, next.hash]) await verifyRelease(leader.base, one);
      expect(leader.inodeOf(next.hash, 'many/0')).toBe(directory);
      expect(leader.inodeOf(next.hash, 'many/9/999')).toBe(leader.inodeOf(hash, 'many/9/999'));
      expect([existsSync(tree), hasTrash(leader.base)]).toEqual([false, false]);
    },
    60_000,
  );

  it('takes no file that has been damaged since, and repairs it', async () => {
    const { leader, hash } = await prepared();
    chmodSync(leader.at(hash, 'site.css'), 0o644);
    writeFileSync(leader.at(hash, 'site.css'), 'edited by hand');
    const next = await leader.deploy(many);
    for (const one of [hash, next.hash]) await verifyRelease(leader.base, one);
  }, 60_000);

  it('does not bring back damage that has been repaired', async () => {
    const { leader, hash, pack } = await prepared();
    leader.damage(hash, 'lib/big.js');
    markDamaged(leader.base, { release: hash, why: '', at: '' });
    await leader.build(pack(many));
    expect(readDamage(leader.base)).toEqual([]);
    await verifyRelease(leader.base, (await leader.deploy({ ...many, more: '' })).hash);
  }, 60_000);
});
