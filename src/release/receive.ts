/**
 * The receiver of a service's release (exchange.ts). It writes three files into `releases/<hash>.incoming`, from which
 * assemble.ts builds the release: the list, the positions of the files that this node lacked, and their contents.
 */
import { existsSync, fstatSync, ftruncateSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { openFile } from '../base/open-file.ts';
import { sumBy } from '../base/sum.ts';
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
import { hasLayer, readLayers } from './layers.ts';
import {
  createCursor,
  encodeList,
  type ListEntry,
  type ReleaseList,
  rangeBelow,
  readListed,
  recordsBelow,
} from './list.ts';
import { isDirectory, releasePath } from './store.ts';
import { createLocator, earlierLists, isIntact, loadList, looksIntact } from './stored-list.ts';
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
  /** The sender is a build that writes the contents where root reads them, so none arrive. Default false. */
  isSpooled?: boolean | undefined;
}

/** Ends `output`. Throws ClusterError 'transfer-failed', 'disk', or like `admitList`. */
export async function receiveRelease(options: ReceiveOptions, io: TransferIo): Promise<void> {
  const { inbox, store, hash, bytesMax, reserveBytes, upload, isSpooled } = options;
  const paths = incomingFiles(inbox, hash);
  const sent = admitList(await receiveMessage(io, listBytesMax(bytesMax)), hash, bytesMax);
  try {
    using contents = openFile(paths.contents, 'a+', 0o644);
    const { fd } = contents;
    // A spool continues no earlier attempt. Root looks for it because the inbox has no contents.
    if (isSpooled) for (const path of [paths.contents, paths.wanted]) rmSync(path, { force: true });
    const earlier = await inSlices(checkEarlierAttempt(paths.wanted, fd, sent.entries));
    // Other hosts may already have this release with its times.
    const known =
      upload && (await isDirectory(releasePath(store, hash))) && (await loadList(store, hash).catch(() => null));
    const list = known || sent;
    const search = searchContents(options, list, earlier.positions);
    const readers = new Set([search.read, ...(upload && !known ? [assignTimes(list, upload.nowS)] : [])]);
    for await (const other of earlierLists(store, [hash, upload?.current ?? ''])) {
      for (const read of readers) if (await read(other)) readers.delete(read);
      if (readers.size === 0) break;
    }
    const missing = search.missing();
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
    const dueBytes = isSpooled ? 0 : bytesTotal;
    for await (const block of receiveBlocks(io, dueBytes)) {
      await requireDiskSpace(inbox, reserveBytes, block.length);
      writeFileSync(fd, block);
      bytes += block.length;
      report(bytes);
    }
    if (bytes < dueBytes) throw brokenTransfer('the contents are incomplete');
    io.output.end();
  } catch (thrown) {
    throw diskError(thrown, 'receiving the release');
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

/** Takes the next of the service's earlier lists, and returns true if it needs no further one. */
type ListReader = (earlier: ReleaseList) => boolean | Promise<boolean>;

/** `missing` returns one position for each content that neither `received` nor a list that was read has. */
function searchContents(
  options: ReceiveOptions,
  list: ReleaseList,
  received: number[],
): { read: ListReader; missing(): number[] } {
  const { store } = options;
  const { entries, records } = list;
  const check = checkOf(options);
  const buffer = Buffer.allocUnsafe(blockBytes);
  /** Positions by content. The first earlier list settles most files, so it is made only then. */
  let missing: Map<string, number> | undefined;

  const indexContents = (settled: string[]): Map<string, number> => {
    const ranges = settled.map((path) => rangeBelow(entries, path));
    const positions = new Map<string, number>();
    entries.forEach(({ kind, size, content }, at) => {
      if (kind !== 'file' || size === 0 || ranges.some(({ start, end }) => at >= start && at < end)) return;
      if (!positions.has(content)) positions.set(content, at);
    });
    for (const at of received) positions.delete(entries[at]?.content ?? '');
    return positions;
  };

  function* dropPresent(earlier: ReleaseList, open: Map<string, number>): Generator<unknown, void> {
    const locate = createLocator(store, earlier.hash);
    // A size is quicker to look up than a digest.
    const sizes = new Set([...open.values()].map((at) => entries[at]?.size));
    for (const entry of earlier.entries) {
      if (entry.kind !== 'file' || !sizes.has(entry.size) || !open.has(entry.content)) continue;
      if (check === 'lstat' && !looksIntact(locate(entry.path), entry)) continue;
      if (check !== 'hash' || (yield* isIntact(locate(entry.path), entry, buffer))) open.delete(entry.content);
    }
  }

  return {
    async read(earlier) {
      missing ??= indexContents(check === 'hash' ? [] : findEqualLayers(store, earlier, list));
      await inSlices(dropPresent(earlier, missing));
      // Fetching so little costs less than reading another list.
      return sumBy(missing.values(), (at) => entries[at]?.size ?? 0) < records.length;
    },
    missing: () => [...(missing ?? indexContents([])).values()],
  };
}

/** The paths of the earlier release's layers that `list` has too. Root will reuse them, so their files need no check. */
function findEqualLayers(store: string, earlier: ReleaseList, list: ReleaseList): string[] {
  return readLayers(store, earlier.hash)
    .filter((layer) => hasLayer(store, layer))
    .map(({ path }) => path)
    .filter((path) => recordsBelow(earlier, path).equals(recordsBelow(list, path)));
}

/**
 * Assigns the times of an upload. A file keeps its time while it is unchanged, and new content gets a second after all
 * earlier ones, whatever the clock says: web servers make ETags from the time and the size.
 */
export function assignTimes(
  { entries }: Pick<ReleaseList, 'entries'>,
  nowS: number,
): (earlier: Pick<ReleaseList, 'entries'>) => boolean {
  let open = entries.filter(({ kind }) => kind === 'file');
  let [seen, nextS] = [0, nowS];
  /** The times that the current release has for other content. */
  const replacedS = new Map<ListEntry, number>();
  const stampOpen = (): void => {
    for (const entry of open) entry.mtimeS = Math.min(nextS, 2 ** 32 - 1);
  };
  for (const entry of entries) entry.mtimeS = 0;
  stampOpen();
  return (earlier) => {
    for (const { mtimeS } of earlier.entries) nextS = Math.max(nextS, mtimeS + 1);
    const findEarlier = createCursor(earlier);
    open = open.filter((entry) => {
      const before = findEarlier(entry.path);
      if (before?.kind !== 'file') return true;
      // A release that failed since the current one may have this content with a later time.
      const keepsTime = entry.content === before.content && before.mtimeS > (replacedS.get(entry) ?? 0);
      if (keepsTime) entry.mtimeS = before.mtimeS;
      else replacedS.set(entry, before.mtimeS);
      return !keepsTime;
    });
    stampOpen();
    seen += 1;
    // The second list is the newest besides the running one.
    return seen === 2;
  };
}
