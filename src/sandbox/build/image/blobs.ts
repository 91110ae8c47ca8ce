/** The blobs of a service's last image, as an OCI layout in its build cache. Functions throw errno errors. */
import { createHash } from 'node:crypto';
import { createReadStream, linkSync, lstatSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { namesIn, orElse } from '../../../base/files.ts';
import { sumBy } from '../../../base/sum.ts';
import { emptyDirectory } from '../cache.ts';

export interface Blob {
  digest: string;
  size: number;
}

const blobsIn = (layout: string): string => join(layout, 'blobs', 'sha256');
const pathOf = (layout: string, digest: string): string => join(blobsIn(layout), digest.replace('sha256:', ''));

export const blobOf = (bytes: Buffer): Blob => ({
  digest: `sha256:${createHash('sha256').update(bytes).digest('hex')}`,
  size: bytes.length,
});

/** Returns null if the blob is missing or damaged. */
export function readBlob(layout: string, digest: string): Buffer | null {
  const bytes = orElse(() => readFileSync(pathOf(layout, digest)), null);
  return bytes !== null && blobOf(bytes).digest === digest ? bytes : null;
}

/** Deletes all but the intact copies of these blobs, because skopeo trusts a file's name. Returns the missing ones. */
export async function keepOnly(layout: string, blobs: Blob[]): Promise<Blob[]> {
  const intact = new Set<string>();
  for (const { digest } of blobs) {
    const hash = createHash('sha256');
    await pipeline(createReadStream(pathOf(layout, digest)), hash).catch(() => {});
    if (`sha256:${hash.digest('hex')}` === digest) intact.add(digest);
  }
  await emptyDirectory(layout, (name) => name === 'blobs');
  await emptyDirectory(blobsIn(layout), (name) => intact.has(`sha256:${name}`));
  return blobs.filter(({ digest }) => !intact.has(digest));
}

/** Includes skopeo's unfinished files. */
export function bytesIn(layout: string): number {
  const paths = [blobsIn(layout), layout].flatMap((dir) => namesIn(dir).map((name) => join(dir, name)));
  return sumBy(paths, (path) => lstatSync(path, { throwIfNoEntry: false })?.size ?? 0);
}

/** Makes a layout of hard links, on the same mount. */
export function linkLayout(from: string, to: string, { manifest, blobs }: { manifest: Blob; blobs: Blob[] }): void {
  mkdirSync(blobsIn(to), { recursive: true });
  for (const { digest } of blobs) linkSync(pathOf(from, digest), pathOf(to, digest));
  writeFileSync(join(to, 'index.json'), JSON.stringify({ schemaVersion: 2, manifests: [manifest] }));
}
