/** Reads an image layer once, to verify it and to list its entries with the digests of their contents. */
import { createHash } from 'node:crypto';
import type { PrivateFile } from '../../ports/smoke.ts';
import { privateKindOf } from '../pack/private-files.ts';
import { hintsAtKey } from '../pack/published-keys.ts';
import { isSearched } from '../pack/secrets.ts';
import { type ByteReader, compressionOf, openStream } from './bytes.ts';
import { type ImageLayer, requireStored } from './choose-image.ts';
import { type FoundKeys, findKeys } from './cluster-keys.ts';
import { damagedImage } from './limits.ts';
import { type TarEntry, tarEntries } from './tar-entries.ts';

/** If you change what it has, raise `format` in index-cache.ts. */
export interface IndexEntry extends TarEntry {
  /** The SHA-256 of a file in hex, and '' for the other kinds. */
  digest: string;
  /** The content, with one character for each byte, if it is in memory. */
  text?: string;
  /** It must be read before it is published. */
  mayHaveKey?: true;
  keys?: FoundKeys;
  privateKind?: PrivateFile['kind'];
  /** In the image's tree, for a hard link: the entry that brought the file. */
  original?: IndexEntry;
}

/** Every deployment needs these, and must not decompress a layer for them. */
const accountFiles = /^(\.?\/)?etc\/(passwd|group)$/;
const keptBytesMax = 256 * 1024;
/** Tar pads its end to a whole record. */
const trailingBytesMax = 1024 ** 2;

/**
 * Throws ClusterError 'release-invalid', errno errors, and those of `onEntry`.
 * @param onEntry is called before the entry's content is read
 * @param onRead receives numbers of stored bytes
 */
export async function indexLayer(
  layer: ImageLayer,
  onEntry: (entry: TarEntry) => void,
  onRead: (bytes: number) => void,
): Promise<IndexEntry[]> {
  const extent = requireStored(layer);
  const plain = createHash('sha256');
  const stored = compressionOf(extent) === null ? null : createHash('sha256');
  const reader = openStream(extent, {
    onPlain: (chunk) => plain.update(chunk),
    onStored(chunk) {
      stored?.update(chunk);
      onRead(chunk.length);
    },
  });
  const entries: IndexEntry[] = [];
  let keptBytes = 0;
  try {
    for await (const { path, kind, target, offset, size, isReadOnly } of tarEntries(reader)) {
      const entry: IndexEntry = { path, kind, target, offset, size, digest: '' };
      if (isReadOnly) entry.isReadOnly = true;
      onEntry(entry);
      entries.push(entry);
      if (kind !== 'file' && kind !== 'executable') continue;
      const keepsText = accountFiles.test(path) && keptBytes + size <= keptBytesMax;
      if (keepsText) keptBytes += size;
      await describeContent(reader, entry, keepsText);
    }
    if ((await reader.advance(trailingBytesMax + 1)) > trailingBytesMax)
      throw damagedImage(`${extent.name} has data after its last file`);
  } finally {
    await reader.close();
  }
  const diffId = `sha256:${plain.digest('hex')}`;
  const digest = stored === null ? diffId : `sha256:${stored.digest('hex')}`;
  if (digest !== (layer.digest ?? digest))
    throw damagedImage(`${extent.name} does not match its digest ${layer.digest}`);
  if (diffId !== layer.diffId)
    throw damagedImage(`the content of ${extent.name} does not match its digest ${layer.diffId}`);
  return entries;
}

async function describeContent(reader: ByteReader, entry: IndexEntry, keepsText: boolean): Promise<void> {
  const hash = createHash('sha256');
  const chunks: Buffer[] | null = keepsText || isSearched(entry.path, entry.size) ? [] : null;
  let isStart = true;
  await reader.advance(entry.size, (chunk) => {
    if (hintsAtKey(chunk, isStart)) entry.mayHaveKey = true;
    isStart = false;
    hash.update(chunk);
    chunks?.push(chunk);
  });
  entry.digest = hash.digest('hex');
  const content = chunks && Buffer.concat(chunks);
  const privateKind = privateKindOf(entry.path, content, entry.mayHaveKey === true);
  if (privateKind !== undefined) entry.privateKind = privateKind;
  if (content === null) return;
  const keys = findKeys(content);
  if (keys !== null) entry.keys = keys;
  if (keepsText) entry.text = content.toString('latin1');
}
