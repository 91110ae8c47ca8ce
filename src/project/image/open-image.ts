/**
 * Finds an image and the index of each of its layers. A builder exports only the layers whose indexes the cache lacks, and
 * another one only when its contents are needed (design/images.md).
 */
import { sumBy } from '../../base/sum.ts';
import { ClusterError } from '../../errors.ts';
import type { Progress } from '../../ports/transfer.ts';
import { checkEntry } from './apply-layer.ts';
import { chooseImage, type Image, type ImageLayer } from './choose-image.ts';
import { type CachedIndex, openCachedIndex } from './index-cache.ts';
import { type IndexEntry, indexLayer } from './layer-index.ts';
import { createEntryCounter, damagedImage, imageLayersMax } from './limits.ts';
import type { MemorySaver } from './memory-saver.ts';
import { openArchive } from './open-archive.ts';
import type { Scratch } from './scratch.ts';
import type { TarEntry } from './tar-entries.ts';

/** An image in a builder's store. */
export interface BuiltImage {
  /** The layers that `save` can omit. */
  diffIds: string[];
  /** The size of all layers without compression. */
  bytes: number;
  /** Exports the image without these layers, and returns a new path. Throws ClusterError. */
  save(omitted: string[]): Promise<string>;
}

export interface OpenImageOptions {
  /** A path has the output of `docker save`, an OCI archive, or an OCI layout. It must stay until the release is sent. */
  path: string | BuiltImage;
  /** Of the hosts, as Node.js names them. Empty if they are unknown. The caller has refused mixed ones. */
  archs: string[];
  /** The largest size of the release. */
  bytesMax: number;
  /** A directory for the indexes of layers and nothing else, or null. The result does not need it. */
  cacheDir: string | null;
  /** Counts the stored bytes of the layers. */
  onProgress?: ((progress: Progress) => void) | undefined;
}

export interface IndexedLayer extends ImageLayer {
  entries: IndexEntry[];
  cached: CachedIndex;
}

export interface IndexedImage extends Image {
  layers: IndexedLayer[];
  /** Ensures that each of these layers has `stored`. Throws like `openImage`. */
  restore(layers: IndexedLayer[]): Promise<void>;
}

type Indexes = Map<string, IndexEntry[]>;

const bytesOf = (entries: IndexEntry[]): number => sumBy(entries.slice(-1), ({ offset, size }) => offset + size);

/** Throws ClusterError 'release-invalid' or 'disk', or errno errors. */
export async function openImage(
  options: OpenImageOptions,
  scratch: Scratch,
  saver: MemorySaver,
): Promise<IndexedImage> {
  const { path: source, archs, bytesMax, cacheDir } = options;
  const read = async (path: string, omitted: string[] = []): Promise<Image> =>
    chooseImage(await openArchive(path, scratch, bytesMax), archs, omitted);

  async function open(unneeded: Indexes): Promise<Image> {
    if (typeof source === 'string') return read(source);
    // A builder compresses a partial export, so each byte of it costs about twice as much.
    if (sumBy(unneeded.values(), bytesOf) > source.bytes / 2) {
      const omitted = [...unneeded.keys()];
      try {
        return await read(await source.save(omitted), omitted);
      } catch (thrown) {
        // Every builder can export the whole image, and that reports a lasting fault again.
        if (!(thrown instanceof ClusterError)) throw thrown;
      }
    }
    return read(await source.save([]));
  }

  // The indexes are in memory before the export, because another deployment may prune the cache.
  const known = loadIndexes(cacheDir, typeof source === 'string' ? [] : source.diffIds);
  const image = await open(known);
  const layers = await indexLayers(image, known, options, saver);

  async function restore(wanted: IndexedLayer[]): Promise<void> {
    const lacking = wanted.filter(({ stored }) => stored === null);
    if (lacking.length === 0) return;
    const unneeded = new Map(layers.map(({ diffId, entries }) => [diffId, entries]));
    for (const { diffId } of lacking) unneeded.delete(diffId);
    const again = await open(unneeded);
    if (again.id !== image.id) throw damagedImage('the builder has exported another image under its name');
    for (const [index, layer] of layers.entries()) layer.stored ??= again.layers[index]?.stored ?? null;
  }

  return { ...image, layers, restore };
}

function loadIndexes(cacheDir: string | null, diffIds: string[]): Indexes {
  const known: Indexes = new Map();
  for (const diffId of new Set(diffIds.slice(0, imageLayersMax))) {
    const entries = openCachedIndex(cacheDir, { diffId, digest: undefined, stored: null }).load();
    if (entries !== null) known.set(diffId, entries);
  }
  return known;
}

async function indexLayers(
  { layers }: Image,
  known: Indexes,
  { bytesMax, cacheDir, onProgress }: OpenImageOptions,
  saver: MemorySaver,
): Promise<IndexedLayer[]> {
  const count = createEntryCounter(bytesMax);
  const bytesTotal = sumBy(layers, ({ stored }) => stored?.size ?? 0);
  let files = 0;
  let bytes = 0;
  const onRead = (more: number): void => {
    bytes += more;
    onProgress?.({ files, filesTotal: files, bytes, bytesTotal });
  };
  const indexed: IndexedLayer[] = [];
  for (const layer of layers) {
    let end = 0;
    const admit = (entry: TarEntry): void => {
      checkEntry(entry);
      count(entry.offset + entry.size - end, entry.path.length + entry.target.length);
      end = entry.offset + entry.size;
      files += 1;
      saver.startIfLarge(bytesTotal, files);
    };
    const cached = openCachedIndex(cacheDir, layer);
    // Folding tells files apart by their entries, so a layer that the image repeats needs its own.
    const isRepeated = indexed.some(({ diffId }) => diffId === layer.diffId);
    let entries = (isRepeated ? structuredClone(known.get(layer.diffId)) : known.get(layer.diffId)) ?? cached.load();
    if (entries === null) {
      entries = await indexLayer(layer, admit, onRead);
      cached.save(entries);
    } else {
      entries.forEach(admit);
      onRead(layer.stored?.size ?? 0);
    }
    indexed.push({ ...layer, entries, cached });
  }
  return indexed;
}
