/** Gets the contents of files out of an image's layers, by their digests. */
import { createHash } from 'node:crypto';
import { type ContentPlace, shownPath } from '../../release/list.ts';
import { compressionOf, openSeekable, openStream, readPart } from './bytes.ts';
import { requireStored } from './choose-image.ts';
import type { IndexEntry } from './layer-index.ts';
import { damagedImage } from './limits.ts';
import type { IndexedImage, IndexedLayer } from './open-image.ts';
import type { Scratch } from './scratch.ts';

export interface Contents {
  /** Reads each layer that has some of them once. Throws ClusterError 'release-invalid' or 'disk', or errno errors. */
  prepare(digests: string[]): Promise<void>;
  /** Returns undefined unless the content was prepared or added. */
  locate(digest: string): ContentPlace | undefined;
  /** Like `add`, it has one character for each byte. Throws like `prepare`. */
  read(file: IndexEntry): Promise<string>;
  /** Adds the small files that were read so far to the cached indexes, so that the next deployment needs no layer for them. */
  remember(): void;
  /** Returns a file that exists only in memory. */
  add(text: string): IndexEntry;
}

const rememberedBytesMax = 128 * 1024;

/** If several layers have a content, the smallest is the quickest to read, and an omitted one the slowest. */
const costOf = ({ stored, entries }: IndexedLayer): number => stored?.size ?? 2 ** 50 + (entries.at(-1)?.offset ?? 0);

export function createContents({ layers, restore }: IndexedImage, scratch: Scratch): Contents {
  const readTexts = new Map<string, string>();
  const inMemory = new Map<string, { content: Buffer }>();
  const onDisk = new Map<string, { file: string; start: number }>();
  const locate: Contents['locate'] = (digest) => inMemory.get(digest) ?? onDisk.get(digest);

  /** A receiver asks in the order of its list, so the contents of a compressed layer wait in the scratch file. */
  async function extract(layer: IndexedLayer, files: IndexEntry[]): Promise<void> {
    const stored = requireStored(layer);
    const isCompressed = compressionOf(stored) !== null;
    const reader = isCompressed ? openStream(stored) : openSeekable(stored);
    try {
      for (const { path, offset, size, digest } of files) {
        const start = isCompressed ? scratch.size : stored.start + offset;
        const hash = createHash('sha256');
        await reader.advance(offset - reader.position);
        await reader.advance(size, (chunk) => {
          hash.update(chunk);
          if (isCompressed) scratch.append(chunk);
        });
        if (hash.digest('hex') !== digest) {
          // Either the archive or the index is wrong. The next attempt reads the whole layer, and knows which.
          layer.cached.forget();
          throw damagedImage(`${shownPath(path)} in ${stored.name} does not match its digest`);
        }
        onDisk.set(digest, { file: isCompressed ? scratch.file : stored.file, start });
      }
    } finally {
      await reader.close();
    }
  }

  async function prepare(digests: string[]): Promise<void> {
    const missing = new Set(digests.filter((digest) => locate(digest) === undefined));
    const sources = new Map<IndexedLayer, IndexEntry[]>();
    for (const layer of layers.toSorted((one, other) => costOf(one) - costOf(other))) {
      const files = missing.size === 0 ? [] : layer.entries.filter(({ digest }) => missing.delete(digest));
      if (files.length > 0) sources.set(layer, files);
    }
    await restore([...sources.keys()]);
    for (const [layer, files] of sources) await extract(layer, files);
  }

  function add(text: string): IndexEntry {
    const content = Buffer.from(text, 'latin1');
    const digest = createHash('sha256').update(content).digest('hex');
    inMemory.set(digest, { content });
    return { path: '', kind: 'file', target: '', offset: 0, size: content.length, digest };
  }

  async function read({ path, size, digest, text }: IndexEntry): Promise<string> {
    if (text !== undefined) add(text);
    await prepare([digest]);
    const place = onDisk.get(digest);
    const content = place ? readPart({ ...place, name: path, size }) : inMemory.get(digest)?.content;
    const found = content?.toString('latin1') ?? '';
    if (text === undefined && size <= rememberedBytesMax) readTexts.set(digest, found);
    return found;
  }

  function remember(): void {
    if (readTexts.size === 0) return;
    for (const { entries, cached } of layers) {
      const files = entries.filter(({ digest, text }) => text === undefined && readTexts.has(digest));
      for (const file of files) file.text = readTexts.get(file.digest) ?? '';
      if (files.length > 0) cached.save(entries);
    }
  }

  add('');
  return { prepare, locate, read, remember, add };
}
