/**
 * The program in a build's sandbox (design/hosts.md). It runs as the build's user, and speaks protocol.ts to the
 * daemon.
 *
 * source.ts receives the source, variables.ts makes the environment, and steps.ts runs `install` and `build`. kept-trees.ts
 * carries installed files to the next build, and cache.ts bounds what stays. basis.ts says when the next build needs
 * no sandbox. For a reference, image/ takes the place of the scripts.
 */

import { realpathSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { orElse, quietly } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { errorLine } from '../../base/process-output.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { BuildBasis, BuildOrder, BuildResult } from '../../ports/builds.ts';
import { findOutput, packBuilt } from '../../project/pack/pack-built.ts';
import { diskError, withPeriodicCheck } from '../../release/disk-space.ts';
import { sendRelease, type TransferIo } from '../../release/exchange.ts';
import { readNodeMajor } from '../../release/host-node.ts';
import { changedAfterBuild } from '../../release/incoming.ts';
import type { FilePlace, ListEntry, ReleaseSource } from '../../release/list.ts';
import { chunkBytes, hashPieces, inSlices, toRead } from '../../release/tree-hash.js';
import { basisBytesMax, nodeDirectory, outputPath, spoolName } from '../../services/build-protocol.ts';
import { type Variables, withNodeOf } from '../../services/environment.ts';
import { parseRegistryLogin } from '../../services/image-reference.ts';
import { readFrames, writeFrame } from '../../services/one-off-protocol.ts';
import { createMask } from '../../services/secrets/mask.ts';
import { findSourceRules } from './basis.ts';
import { buildCache, closeCache, emptyDirectory, openCache } from './cache.ts';
import { takeHomeFiles } from './home-files.ts';
import { openKeptTrees } from './kept-trees.ts';
import { passwordsIn, searchedSecrets } from './secrets.ts';
import { receiveSource } from './source.ts';
import { runSteps } from './steps.ts';
import { buildVariables } from './variables.ts';

export interface BuildHost {
  /** The script runs here. The directory is created or emptied. */
  workDir: string;
  /** It belongs to one service, and to one build at a time. */
  cacheDir: string;
  /** Another path of `cacheDir`, on the mount of `workDir`. Default: the two are on one mount. */
  cacheBesideWork?: string;
  /** Where root reads the contents of the release. Default: they travel through the daemon. */
  spoolDir?: string;
  /** The secrets that the recipe lists. */
  secrets: Variables;
  /** What the host sets for all builds: PATH, and its mirrors. */
  env: Variables;
  /** How long a registry may send nothing. Default: a minute. */
  registryIdleMs?: number;
  /** Receives the id of the process that leads the script's session. */
  onSpawn?(pid: number): void;
}

/** Runs the build that arrives on the socket. Returns 0 or 1 after the socket has closed. Never rejects. */
export async function serveBuild(socket: Socket, host: BuildHost): Promise<number> {
  const frames = readFrames(socket);
  const { value: first } = await frames.next();
  if (first?.kind !== 'command') return 1;
  const gone = new AbortController();
  const [upload, download] = [transferOn(socket, gone.signal), transferOn(socket, gone.signal)];
  const closed = passInput(frames, upload, download).then(() => gone.abort());
  upload.output.once('finish', () => void writeFrame(socket, 'received'));
  let mask = createMask([]);
  let exitCode = 0;
  try {
    const order = JSON.parse(first.data.toString()) as BuildOrder & { maySpool?: true };
    const hidden = [...Object.values(host.secrets), ...[host.env, order.spec.env, host.secrets].flatMap(passwordsIn)];
    // A registry's error may quote the password without its user.
    const logins = order.recipe.image
      ? Object.values(host.secrets).flatMap((one) => parseRegistryLogin(one) ?? [])
      : [];
    hidden.push(...logins, ...logins.map((login) => login.replace(/^[^:]*:/, '')));
    mask = createMask(hidden);
    const log = (text: string): Promise<void> => writeFrame(socket, 'stderr', text);
    const onPacking = (): Promise<void> => writeFrame(socket, 'started');
    const { source, notes, basis } = await build(order, host, { upload, hidden, log, onPacking });
    const result: BuildResult = { release: source.list.hash, notes: notes.map(mask) };
    const spoolFile = order.maySpool && host.spoolDir ? join(host.spoolDir, spoolName(result.release)) : null;
    const spool =
      spoolFile === null ? undefined : (files: ListEntry[]) => inSlices(writeSpool(spoolFile, source, files));
    const basisText = JSON.stringify(basis);
    if (basis !== null && basisText.length <= basisBytesMax) await writeFrame(socket, 'basis', basisText);
    await writeFrame(socket, 'built', JSON.stringify({ ...result, ...(spool !== undefined && { isSpooled: true }) }));
    await sendRelease(source, download, changedAfterBuild, spool);
  } catch (thrown) {
    exitCode = 1;
    await writeFrame(socket, 'failed', errorLine(masked(asClusterError(diskError(thrown, 'the build')), mask)));
  }
  for (const { input } of [upload, download]) input.destroy();
  // If this end closed first, the daemon's next write would fail, and it would lose the frames that it has not read.
  await closed;
  await emptyDirectory(host.workDir).catch(() => {});
  return exitCode;
}

/** It hashes nothing, because root does. */
function* writeSpool(path: string, source: ReleaseSource, files: ListEntry[]): Generator<unknown, void> {
  using spool = openFile(path, 'wx', 0o600);
  const buffer = Buffer.allocUnsafe(chunkBytes);
  for (const entry of files) {
    const place = source.locate(entry);
    if ('content' in place) writeFileSync(spool.fd, place.content);
    else for (const piece of readWhole(place, entry, buffer)) yield writeFileSync(spool.fd, piece);
  }
}

function* readWhole({ file, start }: FilePlace, entry: ListEntry, buffer: Buffer): Generator<Buffer, void> {
  using opened = orElse(() => openFile(file, toRead), null);
  if (opened === null) throw changedAfterBuild(entry, 'it cannot be read');
  const bytesMax = start === undefined ? entry.size + 1 : entry.size;
  if ((yield* hashPieces(opened.fd, null, buffer, bytesMax, start)) !== entry.size)
    throw changedAfterBuild(entry, 'it has another size');
}

interface Channels {
  upload: TransferIo;
  /** The values that no output may show. */
  hidden: string[];
  log(text: string): Promise<void>;
  onPacking(): Promise<void>;
}

async function build(
  order: BuildOrder,
  host: BuildHost,
  { upload, hidden, log, onPacking }: Channels,
): Promise<{ source: ReleaseSource; notes: string[]; basis: BuildBasis | null }> {
  const { recipe } = order;
  const cache = buildCache(host.cacheDir, host.cacheBesideWork);
  const say = (line: string): Promise<void> => log(`claudecluster: ${line}\n`);
  await openCache(cache, host.workDir);
  const top = realpathSync(host.workDir);
  const kept = openKeptTrees(cache, top);
  let isInstallReused = false;
  try {
    const source = await receiveSource(order, cache.sources, upload);
    const { image } = recipe;
    if (image !== undefined) {
      const { fetchImage } = await import('./image/fetch-image.ts');
      const fetched = await withinTimeout(order, upload.signal, (signal) =>
        fetchImage(image, { order, host, cache, top, gitCommit: source.gitCommit, signal, say }),
      );
      await onPacking();
      // Its temporary file goes with the build's directory.
      return { source: fetched.source, notes: fetched.notes, basis: null };
    }
    const cwd = join(top, order.spec.workspace ?? '');
    const env = buildVariables(order, { ...host, env: withNodeOf(source.dir, host.env) }, cache);
    const options = { cwd, env, hidden, log, say, hasNode: recipe.node !== undefined, onSpawn: host.onSpawn };
    const steps = await withinTimeout(order, upload.signal, (signal) =>
      runSteps({ ...options, order, source, top, cache, kept, signal }),
    );
    isInstallReused = steps.isInstallReused ?? false;
    const output = findOutput(top, outputPath(order));
    await onPacking();
    if (options.hasNode) await kept.move(cache.node, join(output, nodeDirectory));
    const known = { cacheDir: cache.digests, listed: steps.listed, lookedUp: steps.basis && new Set<string>() };
    const buildSecrets = searchedSecrets(host.secrets);
    const given = { ...known, buildSecrets, nodeMajor: readNodeMajor(source.dir) };
    const { source: release, notes, draft } = await packBuilt(top, order, source.gitCommit, given);
    notes.push(...(await takeHomeFiles(cache, recipe.output, kept.has)));
    const locate: ReleaseSource['locate'] = (entry) => {
      const place = release.locate(entry);
      return 'file' in place ? { file: kept.locate(String(place.file)) } : place;
    };
    const packed = { order, source: source.entries, release: release.list.entries, draft, installed: kept.inWorkDir() };
    // Only a build's sandbox has the secrets that changed files are searched for.
    const rules = steps.basis && buildSecrets.size === 0 && orElse(() => findSourceRules(packed), null);
    const basis = steps.basis && rules ? { ...steps.basis, rules } : null;
    return { source: { ...release, locate }, notes: [...new Set([...steps.notes, ...notes])], basis };
  } finally {
    // The daemon ends the sandbox as soon as it has the release, so the cache must be complete before that is sent.
    quietly(kept.putBack);
    for (const line of await closeCache(cache, { workDir: top, isInstallReused }).catch(() => [])) await say(line);
  }
}

/** Aborts `work` at the timeout. The daemon and root watch the disk, because only they know its reserve. */
async function withinTimeout<T>(
  { recipe: { timeoutMs, image } }: BuildOrder,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const endMs = performance.now() + timeoutMs;
  const check = async (): Promise<ClusterError | null> => {
    if (performance.now() < endMs) return null;
    const aboutScripts = image ? '' : '. A script must not start a server or watch for changes';
    const next = `raise \`buildTimeout\` in the manifest${aboutScripts}`;
    return new ClusterError('release-invalid', `the build did not finish within ${timeoutMs / 1_000}s`, { next });
  };
  return withPeriodicCheck(signal, check, work);
}

function masked({ code, message, detail }: ClusterError, mask: (text: string) => string): ClusterError {
  const texts = JSON.stringify(detail, (_, value: unknown) => (typeof value === 'string' ? mask(value) : value));
  return new ClusterError(code, mask(message), JSON.parse(texts));
}

type Transfer = TransferIo & { input: PassThrough };

function transferOn(socket: Socket, signal: AbortSignal): Transfer {
  const write = (chunk: Buffer, _: unknown, done: () => void): void =>
    void writeFrame(socket, 'stdout', chunk).then(done);
  return { input: new PassThrough().on('error', () => {}), output: new Writable({ write }), signal };
}

/** Resolves when the socket has closed. That also ends the second transfer, which needs no `endOfInput`. */
async function passInput(frames: ReturnType<typeof readFrames>, upload: Transfer, download: Transfer): Promise<void> {
  for await (const { kind, data } of frames) {
    if (kind === 'endOfInput') upload.input.end();
    const { input } = upload.output.writableEnded ? download : upload;
    if (kind !== 'stdin' || !input.writable || input.write(data)) continue;
    await new Promise<void>((resolve) => {
      const done = (): void => resolve(void input.off('drain', done).off('close', done));
      input.on('drain', done).on('close', done);
    });
  }
}
