/** What the receiver of a service's release leaves in `releases/<hash>.incoming`. Root parses it, and trusts none of it. */

import { fstatSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { ownDescriptor } from '../base/open-file.ts';
import { ClusterError } from '../errors.ts';
import { bytesOfEntries, pushLimitError } from './disk-space.ts';
import { storedSizes } from './hard-links.ts';
import { checkList, decodeList, type ListEntry, type ReleaseList, shownPath } from './list.ts';
import { releasePath } from './store.ts';

/** A message is a series of blocks, then an empty one. Each is compressed alone, which bounds what it can expand to. */
export const blockBytes = 1 << 20;

export const lengthBytes = 4;

export const offsetBytes = 6;

export function brokenTransfer(seen: string): ClusterError {
  const next = 'try again: the transfer resumes where it stopped';
  return new ClusterError('transfer-failed', 'the transfer of the release failed', { seen, next });
}

export function changedAfterBuild({ path }: ListEntry, seen: string): ClusterError {
  const next = 'make the script wait for the processes that it starts';
  return new ClusterError('release-invalid', `${shownPath(path)} changed after the build`, { seen, next });
}

/** Files of a list, by their positions in it. The receiver already has the first `skipBytes` of the first one. */
export interface Wanted {
  positions: number[];
  skipBytes: number;
}

export const wantedHeadBytes = 1 + offsetBytes;

export const wantedBytesMax = (entries: ListEntry[]): number => wantedHeadBytes + lengthBytes * entries.length;

/** Throws ClusterError 'transfer-failed' unless it names distinct files of the list. */
export function decodeWanted(bytes: Buffer, entries: ListEntry[]): Wanted & { files: ListEntry[]; codec: number } {
  const count = (bytes.length - wantedHeadBytes) / lengthBytes;
  if (!Number.isInteger(count) || count < 0) throw brokenTransfer('the request for contents is incomplete');
  const positions = Array.from({ length: count }, (_, index) =>
    bytes.readUInt32BE(wantedHeadBytes + index * lengthBytes),
  );
  const files = [...new Set(positions)].flatMap((at) => (entries[at]?.kind === 'file' ? entries[at] : []));
  const skipBytes = bytes.readUIntBE(1, offsetBytes);
  if (files.length < count || skipBytes > (files[0]?.size ?? 0))
    throw brokenTransfer('the request for contents does not match the list');
  return { positions, skipBytes, files, codec: bytes.readUInt8() };
}

export const incomingPath = (base: string, hash: string): string => `${releasePath(base, hash)}.incoming`;

export function incomingFiles(base: string, hash: string): Record<'list' | 'wanted' | 'contents', string> {
  const dir = incomingPath(base, hash);
  return { list: join(dir, 'list'), wanted: join(dir, 'wanted'), contents: join(dir, 'contents') };
}

/** A list needs far less than this, because each entry counts as 4 KiB. */
export const listBytesMax = (bytesMax: number): number => Math.max(blockBytes, Math.floor(bytesMax / 16));

/** Parses a list that another process wrote. Throws ClusterError 'release-invalid', 'verify-failed' or 'refused'. */
export function admitList(bytes: Buffer, hash: string, bytesMax: number): ReleaseList {
  const list = checkList(decodeList(bytes, hash));
  const over = pushLimitError(bytesOfEntries(storedSizes(list)), bytesMax);
  if (over !== null) throw over;
  return list;
}

/** What the receiver has written for one release. */
export interface Received {
  list: ReleaseList;
  /** The files whose contents it has fetched. */
  files: ListEntry[];
  /** The descriptor of those contents, and where each one begins. */
  contents: number;
  offsets: Map<string, number>;
  /** Any reader of the contents may overwrite it. */
  buffer: Buffer;
}

/** Closes the file. A longer one is cut, which its parser refuses. */
export function readAtMost(fd: number, bytesMax: number): Buffer {
  using file = ownDescriptor(fd);
  const bytes = Buffer.alloc(Math.min(fstatSync(file.fd).size, bytesMax + 1));
  return bytes.subarray(0, readSync(file.fd, bytes, 0, bytes.length, 0));
}
