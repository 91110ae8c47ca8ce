/** Finds the manifests and layers in an image's archive or directory by their names, without unpacking them. */
import { realpathSync, statSync } from 'node:fs';
import { basename, join, posix } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { sizeText } from '../../release/size-limit.ts';
import { visible } from '../manifest/field-types.ts';
import { pathBelow } from '../manifest/project.ts';
import { compressionOf, type Extent, openSeekable, openStream, readPart } from './bytes.ts';
import { tooLarge, unpackedBytesMax } from './limits.ts';
import type { Scratch } from './scratch.ts';
import { isTarHeader, type TarEntry, tarEntries } from './tar-entries.ts';

/** Returns null if there is no such file. */
export type FindMember = (name: string) => Extent | null;

const membersMax = 10_000;
const memberNameMax = 255;

export function notAnImage(seen: string): ClusterError {
  return new ClusterError('release-invalid', 'the archive is not an image', {
    seen,
    wanted: 'the output of `docker save`, or an OCI archive',
    next: 'create it with `docker save -o FILE IMAGE`; the output of `docker export` has no settings',
  });
}

/** Throws ClusterError 'release-invalid' or 'disk', or errno errors. */
export async function openArchive(path: string, scratch: Scratch, releaseBytesMax: number): Promise<FindMember> {
  const file = realpathSync(path);
  const stats = statSync(file);
  if (stats.isDirectory()) return (name) => findInDirectory(file, name);
  const stored = { name: visible(basename(path)), file, start: 0, size: stats.size };
  if (!stats.isFile()) throw notAnImage(`${stored.name} is not a regular file`);
  const isCompressed = compressionOf(stored) !== null;
  if (!isCompressed && !isTarHeader(readPart(stored, 0, 512))) throw notAnImage(`${stored.name} is not a tar file`);

  // The manifest may come last, so a compressed archive needs a plain copy.
  const start = isCompressed ? scratch.size : 0;
  const reader = isCompressed
    ? openStream(stored, { onPlain: (chunk) => scratch.append(chunk) })
    : openSeekable(stored);
  const bytesMax = unpackedBytesMax(releaseBytesMax);
  const members = new Map<string, TarEntry>();
  let count = 0;
  try {
    for await (const entry of tarEntries(reader)) {
      count += 1;
      if (count > membersMax) throw notAnImage(`${stored.name} has more than ${membersMax} files`);
      const end = entry.offset + entry.size;
      if (isCompressed && end > bytesMax)
        throw tooLarge(`an archive of at least ${sizeText(end)}`, `at most ${sizeText(bytesMax)} (twice pushBytesMax)`);
      if (Math.max(entry.path.length, entry.target.length) <= memberNameMax)
        members.set(posix.join('/', entry.path), entry);
    }
  } finally {
    await reader.close();
  }
  return (name) => {
    let entry = members.get(posix.join('/', name));
    // Older versions of Docker store a repeated layer as a link to its first copy.
    if (entry?.kind === 'link') entry = members.get(posix.join('/', name, '..', entry.target));
    if (entry?.kind === 'hardlink') entry = members.get(posix.join('/', entry.target));
    if (entry?.kind !== 'file' && entry?.kind !== 'executable') return null;
    return {
      name: visible(name),
      file: isCompressed ? scratch.file : file,
      start: start + entry.offset,
      size: entry.size,
    };
  };
}

function findInDirectory(dir: string, name: string): Extent | null {
  const stats = name.includes('\0') ? undefined : statSync(join(dir, name), { throwIfNoEntry: false });
  if (!stats?.isFile()) return null;
  const file = realpathSync(join(dir, name));
  return pathBelow(dir, file) === null ? null : { name: visible(name), file, start: 0, size: stats.size };
}
