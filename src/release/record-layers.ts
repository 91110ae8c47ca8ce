/** Writes the links that name the layers of a release (layers.ts). All functions throw errno errors. */
import { existsSync, mkdirSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { type Layer, layerSource, layersMax, mountsDir, mountsOf } from './layers.ts';
import { releasePath } from './store.ts';
import { syncDirectory } from './tree.ts';

function replaceLink(dir: string, name: string, target: string): void {
  const spare = join(dir, 'spare');
  mkdirSync(dir, { recursive: true, mode: 0o755 });
  rmSync(spare, { force: true });
  symlinkSync(target, spare);
  renameSync(spare, join(dir, name));
}

/** Protects the layers from pruning for as long as the release or its partial exists. */
export function keepLayers(base: string, hash: string, layers: Layer[]): void {
  for (const layer of layers) replaceLink(mountsOf(base, hash), `${layer.id}.kept`, layerSource(base, layer));
}

/**
 * Makes these the layers of the release. With [], it is flat. Durable when it returns. The links change one by one, so
 * a release that exists must have the same files before and after each.
 */
export async function writeLayers(base: string, hash: string, layers: Layer[]): Promise<void> {
  const dir = mountsOf(base, hash);
  keepLayers(base, hash, layers);
  if (!existsSync(dir)) return;
  // The last goes first, so that an interruption leaves no gap in the numbers.
  for (let index = layersMax - 1; index >= layers.length; index -= 1) {
    for (const end of ['from', 'to']) rmSync(join(dir, `${index}.${end}`), { force: true });
  }
  for (const [index, layer] of layers.entries()) {
    replaceLink(dir, `${index}.to`, join(releasePath(base, hash), layer.path));
    replaceLink(dir, `${index}.from`, layerSource(base, layer));
  }
  for (const changed of [dir, mountsDir(base), base]) await syncDirectory(changed);
}
