/** Gets the contents of files out of an image's layers, by their digests. */
import { createHash } from 'node:crypto';
import { type ContentPlace, shownPath } from '../../release/list.ts';
import { compressionOf, openSeekable, openStream, readPart } from './bytes.ts';
import type { ImageLayer } from './choose-image.ts';
import type { CachedIndex } from './index-cache.ts';
import type { IndexEntry } from './layer-index.ts';
import { damagedImage } from './limits.ts';
import type { Scratch } from './scratch.ts';

export interface IndexedLayer extends ImageLayer {
  entries: IndexEntry[];
  cached: CachedIndex;
}

export interface Contents {
  /** Reads each layer that has some of them once. Throws ClusterError 'release-invalid' or 'disk', or errno errors. */
  prepare(digests: string[]): Promise<void>;
  /** Returns undefined unless the content was prepared or added. */
  locate(digest: string): ContentPlace | undefined;
  /** Like `add`, it has one character for each byte. Throws like `prepare`. */
  read(file: IndexEntry): Promise<string>;
  /** Returns a file that exists only in memory. */
  add(text: string): IndexEntry;
}

export function createContents(layers: IndexedLayer[], scratch: Scratch): Contents {
  const inMemory = new Map<string, { content: Buffer }>();
  const onDisk = new Map<string, { file: string; start: number }>();
  const locate: Contents['locate'] = (digest) => inMemory.get(digest) ?? onDisk.get(digest);

  /** A receiver asks in the order of its list, so the contents of a compressed layer wait in the scratch file. */
  async function extract(layer: IndexedLayer, files: IndexEntry[]): Promise<void> {
    const isCompressed = compressionOf(layer) !== null;
    const reader = isCompressed ? openStream(layer) : openSeekable(layer);
    try {
      for (const { path, offset, size, digest } of files) {
        const start = isCompressed ? scratch.size : layer.start + offset;
        const hash = createHash('sha256');
        await reader.advance(offset - reader.position);
        await reader.advance(size, (chunk) => {
          hash.update(chunk);
          if (isCompressed) scratch.append(chunk);
        });
        if (hash.digest('hex') !== digest) {
          // Either the archive or the index is wrong. The next attempt reads the whole layer, and knows which.
          layer.cached.forget();
          throw damagedImage(`${shownPath(path)} in ${layer.name} does not match its digest`);
        }
        onDisk.set(digest, { file: isCompressed ? scratch.file : layer.file, start });
      }
    } finally {
      await reader.close();
    }
  }

  async function prepare(digests: string[]): Promise<void> {
    const missing = new Set(digests.filter((digest) => locate(digest) === undefined));
    // If several layers have a content, the smallest is the quickest to read.
    for (const layer of layers.toSorted((one, other) => one.size - other.size)) {
      if (missing.size === 0) return;
      const files = layer.entries.filter(({ digest }) => missing.delete(digest));
      if (files.length > 0) await extract(layer, files);
    }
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
    return content?.toString('latin1') ?? '';
  }

  add('');
  return { prepare, locate, read, add };
}
