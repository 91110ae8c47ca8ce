/**
 * The receiver of a service's release (exchange.ts). It writes three files into `releases/<hash>.incoming`, from which
 * assemble.ts builds the release: the list, the positions of the files that this node lacked, and their contents.
 */
import {
  closeSync,
  existsSync,
  fstatSync,
  ftruncateSync,
  openSync,
  readFileSync,
  renameSync,
  writeFileSync,
} from 'node:fs';
import { diskError, requireDiskSpace } from './disk-space.ts';
import {
  encodeWanted,
  receiveBlocks,
  receiveMessage,
  sendMessage,
  type TransferIo,
  trackProgress,
} from './exchange.ts';
import {
  admitList,
  blockBytes,
  brokenTransfer,
  decodeWanted,
  incomingFiles,
  listBytesMax,
  type Wanted,
} from './incoming.ts';
import { encodeList, type ListEntry, pathIn, type ReleaseList, readListed } from './list.ts';
import { isDirectory, releasePath } from './store.ts';
import { earlierLists, isIntact, loadList, looksIntact } from './stored-list.ts';
import { inSlices } from './tree-hash.js';

export interface ReceiveOptions {
  /** The base directory with the existing, empty or half-filled `releases/<hash>.incoming`. */
  inbox: string;
  /** The base directory of the service. No other contents are looked up. */
  store: string;
  hash: string;
  /** The size limit of the release. */
  bytesMax: number;
  reserveBytes?: number | undefined;
  /** For an upload, which gets its times here: the release that the cluster runs ('' if none), and the time in seconds. */
  upload?: { current: string; nowS: number } | undefined;
  /** The sender cannot try again, so the files of this node are checked before they are relied on. Default false. */
  isOnlyAttempt?: boolean | undefined;
  /** `lstat` suffices for that check, as it will for the assembler. Default false. */
  trustsLstat?: boolean | undefined;
}

/** Ends `output`. Throws ClusterError 'transfer-failed', 'disk', or like `admitList`. */
export async function receiveRelease(options: ReceiveOptions, io: TransferIo): Promise<void> {
  const { inbox, hash, bytesMax, reserveBytes } = options;
  const paths = incomingFiles(inbox, hash);
  const sent = admitList(await receiveMessage(io, listBytesMax(bytesMax)), hash, bytesMax);
  let fd: number | undefined;
  try {
    fd = openSync(paths.contents, 'a+', 0o644);
    const earlier = await inSlices(checkEarlierAttempt(paths.wanted, fd, sent.entries));
    const list = options.upload === undefined ? sent : await withTimes(options.store, sent, options.upload);
    const missing = await findMissing(options, list, earlier.positions, checkOf(options));
    const wanted = {
      positions: [...earlier.positions.slice(earlier.complete), ...missing],
      skipBytes: earlier.skipBytes,
    };
    const request = encodeWanted(wanted);
    const { bytesTotal, report } = trackProgress(io, decodeWanted(request, list.entries).files, wanted.skipBytes);
    // The release gets its own copy of the contents.
    await requireDiskSpace(inbox, reserveBytes, 2 * bytesTotal);
    replaceFile(paths.wanted, encodeWanted({ positions: [...earlier.positions, ...missing], skipBytes: 0 }));
    replaceFile(paths.list, encodeList(list));
    await sendMessage(io, request);
    let bytes = 0;
    for await (const block of receiveBlocks(io, bytesTotal)) {
      await requireDiskSpace(inbox, reserveBytes, block.length);
      writeFileSync(fd, block);
      bytes += block.length;
      report(bytes);
    }
    if (bytes < bytesTotal) throw brokenTransfer('the contents are incomplete');
    io.output.end();
  } catch (thrown) {
    throw diskError(thrown, 'receiving the release');
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}

type Check = 'none' | 'lstat' | 'hash';

/** How a file of this node is checked before its content counts as present. */
function checkOf({ inbox, store, hash, isOnlyAttempt, trustsLstat }: ReceiveOptions): Check {
  // An earlier attempt may have failed because a file of this node is damaged.
  if (existsSync(incomingFiles(inbox, hash).list)) return 'hash';
  if (!isOnlyAttempt) return 'none';
  return trustsLstat && !existsSync(releasePath(store, hash)) ? 'lstat' : 'hash';
}

/** Nothing here is synced: the next attempt and root check all of it. */
function replaceFile(path: string, bytes: Buffer): void {
  writeFileSync(`${path}.new`, bytes, { mode: 0o644 });
  renameSync(`${path}.new`, path);
}

/**
 * Keeps the contents of an interrupted transfer up to the first damaged file. The first `complete` positions are there,
 * and `skipBytes` of the next one.
 */
function* checkEarlierAttempt(
  wantedFile: string,
  fd: number,
  entries: ListEntry[],
): Generator<unknown, Wanted & { complete: number }> {
  let [positions, files]: [number[], ListEntry[]] = [[], []];
  try {
    ({ positions, files } = decodeWanted(readFileSync(wantedFile), entries));
  } catch {
    // There was no attempt, or a power cut has damaged the file.
  }
  const { size } = fstatSync(fd);
  const buffer = Buffer.allocUnsafe(blockBytes);
  let [complete, at] = [0, 0];
  for (const entry of files) {
    if (at + entry.size > size) return { positions: positions.slice(0, complete + 1), complete, skipBytes: size - at };
    if (!(yield* readListed(fd, entry, buffer, at))) break;
    complete += 1;
    at += entry.size;
  }
  ftruncateSync(fd, at);
  return { positions: positions.slice(0, complete), complete, skipBytes: 0 };
}

/** Returns one position for each content that neither `received` nor a release of the service has. */
async function findMissing(
  { store, upload }: ReceiveOptions,
  { hash, entries, records }: ReleaseList,
  received: number[],
  check: Check,
): Promise<number[]> {
  const missing = new Map<string, number>();
  entries.forEach(({ kind, size, content }, position) => {
    if (kind === 'file' && size > 0 && !missing.has(content)) missing.set(content, position);
  });
  for (const position of received) missing.delete(entries[position]?.content ?? '');
  const buffer = Buffer.allocUnsafe(blockBytes);
  function* dropPresent(list: ReleaseList): Generator<unknown, void> {
    const dir = releasePath(store, list.hash);
    for (const entry of list.entries) {
      if (entry.kind !== 'file' || !missing.has(entry.content)) continue;
      if (check === 'lstat' && !looksIntact(pathIn(dir, entry.path), entry)) continue;
      if (check !== 'hash' || (yield* isIntact(pathIn(dir, entry.path), entry, buffer))) missing.delete(entry.content);
    }
  }
  for await (const list of earlierLists(store, [hash, upload?.current ?? ''])) {
    await inSlices(dropPresent(list));
    // Fetching so little costs less than reading another list.
    if ([...missing.values()].reduce((sum, at) => sum + (entries[at]?.size ?? 0), 0) < records.length) break;
  }
  return [...missing.values()];
}

/**
 * Assigns the times of an upload. A file keeps its time while it is unchanged, and new content gets a second after all
 * earlier ones, whatever the clock says: web servers make ETags from the time and the size.
 */
async function withTimes(
  store: string,
  list: ReleaseList,
  { current, nowS }: NonNullable<ReceiveOptions['upload']>,
): Promise<ReleaseList> {
  // Other hosts may already have this release with its times.
  const known =
    (await isDirectory(releasePath(store, list.hash))) && (await loadList(store, list.hash).catch(() => null));
  if (known) return known;
  const open = new Map<string, ListEntry>();
  for (const entry of list.entries) {
    entry.mtimeS = 0;
    if (entry.kind === 'file') open.set(entry.path, entry);
  }
  let [seen, nextS] = [0, nowS];
  for await (const { entries } of earlierLists(store, [current])) {
    for (const { path, content, kind, mtimeS } of entries) {
      nextS = Math.max(nextS, mtimeS + 1);
      const entry = open.get(path);
      if (entry === undefined || kind !== 'file') continue;
      // Until it is assigned, `mtimeS` is the time that the current release has for other content. A release that failed
      // since then may have this content with a later time.
      if (entry.content === content && mtimeS > entry.mtimeS) open.delete(path);
      if (seen === 0 || !open.has(path)) entry.mtimeS = mtimeS;
    }
    seen += 1;
    // The second list is the newest besides the running one.
    if (seen === 2) break;
  }
  for (const entry of open.values()) entry.mtimeS = Math.min(nextS, 2 ** 32 - 1);
  return list;
}
