/** Gives a build its Node.js, from the official distribution or a mirror. The cache keeps the verified archives. */
import { createHash } from 'node:crypto';
import {
  createReadStream,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { errno, namesIn, orElse } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { readTar } from '../../release/archive-readers.ts';
import { createArchiveWriter, partsOf } from '../../release/archive-writer.ts';
import type { Variables } from '../../services/environment.ts';
import { type BuildCache, emptyDirectory, remove } from './cache.ts';
import { download } from './download.ts';
import { chooseVersion, isExact, type NodeVersion, parseIndex } from './node-versions.ts';

export interface NodeOptions {
  cache: BuildCache;
  /** It names the mirror and the proxy. */
  env: Variables;
  signal: AbortSignal;
  say(line: string): Promise<void>;
}

export interface NodeArchive extends NodeVersion {
  file: string;
  sha256: string;
  /** This process has downloaded and hashed it. */
  isVerified?: true;
}

const officialDistribution = 'https://nodejs.org/dist';
const platform = `${process.platform}-${process.arch}`;
const archivesKept = 2;
const choiceLastsMs = 24 * 3_600_000;
const [textBytesMax, archiveBytesMax, unpackedBytesMax] = [16 * 1024 ** 2, 512 * 1024 ** 2, 2 * 1024 ** 3];
const mirrorAdvice =
  "check the build host's network, or set NODEJS_ORG_MIRROR or HTTPS_PROXY in the manifest's `env` or in /etc/claudecluster/build.env. `runtime: none` uses the host's own Node.js";

/**
 * Returns an archive in the cache. Throws ClusterError 'transfer-failed' if it needs a mirror that fails, 'config' if that
 * is no URL, 'release-invalid' for an unknown version or a bad archive, or errno errors.
 * @param options with `mayRecall`, the mirror's answer for a range lasts for a day
 */
export async function chooseNode(wanted: string, options: NodeOptions & { mayRecall: boolean }): Promise<NodeArchive> {
  const { cache, say } = options;
  const archives = cache.nodeArchives;
  const archive = (options.mayRecall && recallChoice(wanted, cache)) || (await obtain(wanted, options));
  await say(`Node.js ${archive.version.slice(1)}: ${archive.why}`);
  await offerHeaders(archive, cache);
  utimesSync(archive.file, new Date(), new Date());
  const usedMs = ({ file }: NodeArchive): number => statSync(file).mtimeMs;
  const others = listArchives(archives).filter(({ file }) => file !== archive.file);
  const kept = [archive, ...others.sort((one, two) => usedMs(two) - usedMs(one))].slice(0, archivesKept);
  await emptyDirectory(archives, (name) => kept.some(({ file }) => file === join(archives, name)));
  return archive;
}

/** Creates `cache.node`. Throws like `chooseNode`. */
export async function unpackNode(archive: NodeArchive, options: NodeOptions): Promise<void> {
  if (archive.isVerified || (await hashOf(archive.file).catch(() => '')) === archive.sha256)
    return unpack(archive, options.cache.node);
  await remove(archive.file);
  await unpack(await fetchArchive(archive, openMirror(options), options), options.cache.node);
}

const choiceFile = ({ installed }: BuildCache): string => join(installed, 'node-choice.json');

function recallChoice(wanted: string, cache: BuildCache): (NodeArchive & { why: string }) | undefined {
  const choice = orElse(() => JSON.parse(readFileSync(choiceFile(cache), 'utf8')), null);
  if (choice?.wanted !== wanted || Math.abs(Date.now() - statSync(choiceFile(cache)).mtimeMs) > choiceLastsMs) return;
  const archive = listArchives(cache.nodeArchives).find(({ version }) => version === choice.version);
  return archive && { ...archive, why: `${choice.why}, from the cache` };
}

/** Returns how much longer `chooseNode` will recall this version, or undefined if it will always choose it. */
export function choiceRemainsMs(wanted: string, cache: BuildCache): number | undefined {
  if (isExact(wanted)) return undefined;
  if (recallChoice(wanted, cache) === undefined) return 0;
  return choiceLastsMs - Math.abs(Date.now() - statSync(choiceFile(cache)).mtimeMs);
}

async function obtain(wanted: string, options: NodeOptions): Promise<NodeArchive & { why: string }> {
  const { cache, signal } = options;
  const findCached = (request: string): (NodeArchive & { why: string }) | null =>
    chooseVersion(request, listArchives(cache.nodeArchives));
  const exact = isExact(wanted) ? findCached(wanted) : null;
  if (exact !== null) return { ...exact, why: `${exact.why}, from the cache` };
  const mirror = openMirror(options);
  try {
    const chosen = await chooseFromIndex(wanted, mirror);
    const cached = findCached(chosen.version);
    const archive = cached ?? (await fetchArchive(chosen, mirror, options));
    mkdirSync(cache.installed, { recursive: true });
    writeFileSync(choiceFile(cache), JSON.stringify({ wanted, ...chosen }));
    return { ...archive, why: `${chosen.why}, from ${cached === null ? mirror.host : 'the cache'}` };
  } catch (thrown) {
    if (signal.aborted || !(thrown instanceof ClusterError) || thrown.code !== 'transfer-failed') throw thrown;
    const cached = findCached(wanted);
    if (cached === null) throw thrown;
    return { ...cached, why: `${cached.why} in the cache. ${mirror.host} failed: ${thrown.detail.seen}` };
  }
}

interface Mirror {
  host: string;
  /** Throws ClusterError 'transfer-failed'. */
  get(path: string, bytesMax: number): AsyncGenerator<Buffer>;
  failure(path: string, seen: string): ClusterError;
}

function openMirror({ env, signal }: NodeOptions): Mirror {
  const address = `${(env.NODEJS_ORG_MIRROR?.trim() || officialDistribution).replace(/\/+$/, '')}/`;
  // The value may hold a password, so the error does not repeat it.
  if (!/^https?:\/\//i.test(address) || !URL.canParse(address))
    throw new ClusterError('config', 'NODEJS_ORG_MIRROR is not an HTTP or HTTPS address', {
      next: "set it to the directory that has index.json, in the manifest's `env` or in /etc/claudecluster/build.env",
    });
  const { host } = new URL(address);
  const failure = (path: string, seen: string): ClusterError =>
    new ClusterError('transfer-failed', `cannot download ${path} of Node.js from ${host}`, {
      seen,
      next: mirrorAdvice,
    });
  async function* get(path: string, bytesMax: number): AsyncGenerator<Buffer> {
    try {
      yield* download(new URL(path, address), { env, signal, bytesMax });
    } catch (thrown) {
      throw failure(path, (thrown as Error).message);
    }
  }
  return { host, get, failure };
}

async function chooseFromIndex(wanted: string, mirror: Mirror): Promise<NodeVersion & { why: string }> {
  const versions = parseIndex(await text(mirror.get('index.json', textBytesMax)), platform);
  if (versions === null) throw mirror.failure('index.json', 'the answer is not a list of versions');
  const chosen = chooseVersion(wanted, versions);
  if (chosen !== null) return chosen;
  const newest = chooseVersion('latest', versions)?.version.slice(1);
  throw new ClusterError('release-invalid', `${mirror.host} has no Node.js "${wanted}" for ${platform}`, {
    seen: newest === undefined ? 'no version at all' : `its newest version is ${newest}`,
    next: 'correct the version in `runtime`, .nvmrc, .node-version or `engines.node`',
  });
}

async function fetchArchive(chosen: NodeVersion, mirror: Mirror, { cache, say }: NodeOptions): Promise<NodeArchive> {
  const archives = cache.nodeArchives;
  const { version, lts } = chosen;
  const [name, sumsPath] = [`node-${version}-${platform}.tar.gz`, `${version}/SHASUMS256.txt`];
  const sums = (await text(mirror.get(sumsPath, textBytesMax))).split('\n').map((line) => line.trim().split(/ [ *]?/));
  const sha256 = sums.find(([sum = '', file]) => file === name && /^[\da-f]{64}$/.test(sum))?.[0];
  if (sha256 === undefined) throw mirror.failure(sumsPath, `it has no checksum of ${name}`);
  await say(`downloading ${name} from ${mirror.host}`);
  await emptyDirectory(archives, (one) => archiveName.test(one));
  const [partial, file] = [join(archives, 'partial'), join(archives, `${version}_${platform}_${lts}_${sha256}.tar.gz`)];
  try {
    await writeFile(partial, mirror.get(`${version}/${name}`, archiveBytesMax));
    const seen = await hashOf(partial);
    if (seen !== sha256) {
      const next = 'deploy again. If it stays, the mirror or a proxy delivers a damaged or altered file';
      const message = `${name} from ${mirror.host} does not match its checksum`;
      throw new ClusterError('release-invalid', message, { seen, wanted: sha256, next });
    }
    renameSync(partial, file);
  } finally {
    await remove(partial);
  }
  return { version, lts, file, sha256, isVerified: true };
}

/** The name has all that is known about an archive, so one rename records it. */
const archiveName = new RegExp(`^(v\\d+\\.\\d+\\.\\d+)_${platform}_([a-z]*)_([\\da-f]{64})\\.tar\\.gz$`);

function listArchives(dir: string): NodeArchive[] {
  return namesIn(dir).flatMap((name) => {
    const [, version, lts = '', sha256 = ''] = archiveName.exec(name) ?? [];
    return version === undefined ? [] : { version, lts, sha256, file: join(dir, name) };
  });
}

async function hashOf(file: string): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of createReadStream(file, { highWaterMark: 1 << 20 })) hash.update(chunk);
  return hash.digest('hex');
}

/** node-gyp takes the headers for its own download. npm_config_nodedir would do, but npm 11 warns about it every time. */
async function offerHeaders({ version }: NodeArchive, cache: BuildCache): Promise<void> {
  const headers = join(cache.other, 'node-gyp');
  const dir = join(headers, version.slice(1));
  await emptyDirectory(headers);
  mkdirSync(dir);
  symlinkSync(join(cache.node, 'include'), join(dir, 'include'));
  // node-gyp replaces a download with a lower number than its own.
  writeFileSync(join(dir, 'installVersion'), '999\n');
}

/** Half of the files in an archive are OpenSSL's headers for other systems. */
const otherSystems = /^include\/node\/openssl\/archs\/(?!linux-(x86_64|aarch64)(\/|$))./;
const documentation = /^(share|(CHANGELOG|README)\.md|lib\/node_modules\/npm\/(docs|man))(\/|$)/;

async function unpack({ file, version }: NodeArchive, to: string): Promise<void> {
  const withoutTop = (path: string): string => partsOf(path).slice(1).join('/');
  mkdirSync(to, { recursive: true });
  const writer = createArchiveWriter(to);
  let bytes = 0;
  try {
    await readTar(file, true, (entry) => {
      const path = withoutTop(entry.path);
      bytes += entry.sizeBytes + 4096;
      if (bytes > unpackedBytesMax) throw new Error(`it has more than ${unpackedBytesMax} bytes`);
      if (path === '' || documentation.test(path) || otherSystems.test(path)) return;
      const target = entry.kind === 'hardlink' ? withoutTop(entry.target) : entry.target;
      return writer.onEntry({ ...entry, path, target });
    });
    if (!existsSync(join(to, 'bin/node'))) throw new Error('it has no bin/node');
  } catch (thrown) {
    if (['ENOSPC', 'EDQUOT', 'EIO'].includes(errno(thrown))) throw thrown;
    await remove(file);
    throw new ClusterError('release-invalid', `cannot unpack the archive of Node.js ${version.slice(1)}`, {
      seen: (thrown as Error).message.slice(0, 300) || 'it has an entry that is no file, directory or link',
      next: 'use a mirror that has the official archives',
    });
  } finally {
    writer.close();
  }
}
