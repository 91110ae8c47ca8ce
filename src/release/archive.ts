/**
 * Unpacks an archive into a temporary directory. It reads the archive twice, so that one which is too large writes
 * nothing. archive-readers.ts and archive-writer.ts do the work, and archive-tar-program.ts covers rare kinds of tar.
 */
import { createHash } from 'node:crypto';
import { lstatSync, readdirSync, readFileSync, realpathSync } from 'node:fs';
import { mkdtemp, open, rm } from 'node:fs/promises';
import { join, posix } from 'node:path';
import { errno } from '../base/files.ts';
import { temporaryRoot } from '../base/temporary-root.ts';
import { removeOnTermination } from '../base/termination.ts';
import { ClusterError } from '../errors.ts';
import { NeedsTarProgram, type OnEntry, readTar, readZip } from './archive-readers.ts';
import { extractWithTar, listWithTar } from './archive-tar-program.ts';
import { createArchiveWriter, partsOf } from './archive-writer.ts';
import { createSizeLimit } from './size-limit.ts';
import { removeTree } from './tree.ts';
import { printable } from './tree-hash.js';

/** The program tar has no exit code for a full disk, only these messages. */
const diskFullPattern = /No space left on device|Disk quota exceeded|Wrote only \d+ of \d+ bytes/i;

export interface UnpackedArchive {
  dir: string;
  /** Whether the archive marks a file below `dir` as executable. The disk does not tell on Windows. */
  wasExecutable(file: string): boolean;
  remove(): Promise<void>;
}

/**
 * Unpacks a tar or zip file below `temporaryRoot`. Throws ClusterError 'disk', or 'release-invalid' with `advice`.
 * @param bytesMax of the unpacked files. Default: no limit
 */
export async function unpackArchive(
  file: string,
  advice: { wanted: string; next: string },
  env: NodeJS.ProcessEnv,
  bytesMax = Number.POSITIVE_INFINITY,
): Promise<UnpackedArchive> {
  const tempRoot = temporaryRoot(env);
  const dir = await mkdtemp(join(tempRoot, 'claudecluster-release-')).catch((cause: unknown) => {
    const next = 'set TMPDIR to another directory';
    throw new ClusterError(
      'disk',
      `cannot unpack ${file} in ${tempRoot}`,
      { seen: errno(cause) || String(cause), next },
      cause,
    );
  });
  const cancel = removeOnTermination(dir);
  // `rm` is faster, but fails on a directory that the program tar has made read-only.
  const remove = (): Promise<void> =>
    rm(dir, { recursive: true, force: true })
      .catch(() => removeTree(dir))
      .finally(cancel);
  try {
    const executables = await unpack(file, realpathSync(dir), env, bytesMax);
    return { dir, wasExecutable: (path) => executables.has(path), remove };
  } catch (cause) {
    await remove();
    if (cause instanceof ClusterError) throw cause;
    const { message } = cause as Error;
    const diskFull = diskFullPattern.exec(message)?.[0] ?? (errno(cause) === 'EDQUOT' ? 'EDQUOT' : undefined);
    if (diskFull !== undefined) {
      const next = 'free disk space there, or set TMPDIR to another directory';
      const detail = { seen: diskFull, next };
      throw new ClusterError('disk', `not enough disk space to unpack ${file} in ${tempRoot}`, detail, cause);
    }
    const seen = printable(Buffer.from(message.slice(0, 300)));
    throw new ClusterError('release-invalid', `${file} cannot be unpacked`, { seen, ...advice }, cause);
  }
}

/**
 * Returns the first of `names` at the top of the archive, or else in a directory there; null if there is none. It
 * unpacks only an archive that needs the program tar. Throws like `unpackArchive`.
 * @param bytesMax the content is cut off after about this size
 */
export async function readTopFile(
  file: string,
  names: string[],
  bytesMax: number,
  unpackAll: () => Promise<UnpackedArchive>,
): Promise<{ name: string; content: Buffer } | null> {
  const found = new Map<string, Buffer>();
  const rank = (path: string): number => path.split('/').length * names.length + names.indexOf(posix.basename(path));
  const isWanted = (parts: string[]): boolean => parts.length <= 2 && names.includes(parts.at(-1) ?? '');
  try {
    const read = await chooseReader(file);
    await read(({ path, kind }) => {
      const name = partsOf(path).join('/');
      if (!isWanted(partsOf(path)) || (found.size > 8 && name.includes('/'))) return;
      if (kind === 'hardlink') throw new NeedsTarProgram();
      found.set(name, Buffer.alloc(0));
      return (chunk) => {
        const start = found.get(name) as Buffer;
        if (chunk !== null && start.length < bytesMax) found.set(name, Buffer.concat([start, chunk]));
      };
    });
  } catch {
    // Unpacking either succeeds with the program tar, or explains what is wrong with the archive.
    const { dir, remove } = await unpackAll();
    try {
      const directories = readdirSync(dir, { withFileTypes: true }).filter((entry) => entry.isDirectory());
      for (const name of ['', ...directories.slice(0, 8).map((entry) => entry.name)].flatMap((top) =>
        names.map((one) => posix.join(top, one)),
      )) {
        const stat = lstatSync(join(dir, name), { throwIfNoEntry: false });
        if (stat?.isFile() && stat.size <= bytesMax) found.set(name, readFileSync(join(dir, name)));
      }
    } finally {
      await remove();
    }
  }
  const [best] = [...found].sort(([one], [other]) => rank(one) - rank(other));
  return best === undefined ? null : { name: best[0], content: best[1] };
}

/** Returns the executable files, as far as our own readers have seen them. */
async function unpack(file: string, dir: string, env: NodeJS.ProcessEnv, bytesMax: number): Promise<Set<string>> {
  const writer = createArchiveWriter(dir);
  try {
    const read = await chooseReader(file);
    const count = createCounter(file, bytesMax);
    await read(({ path, sizeBytes }) => void count(path, sizeBytes));
    await read(writer.onEntry);
  } catch (thrown) {
    if (!(thrown instanceof NeedsTarProgram)) throw thrown;
    await listWithTar(file, env, createCounter(file, bytesMax));
    await extractWithTar(file, dir, env);
  } finally {
    writer.close();
  }
  return writer.executables;
}

async function chooseReader(file: string): Promise<(onEntry: OnEntry) => Promise<void>> {
  const handle = await open(file);
  const { buffer } = await handle.read(Buffer.alloc(262), 0, 262, 0).finally(() => handle.close());
  const start = buffer.toString('latin1');
  if (start.endsWith('ustar')) return (onEntry) => readTar(file, false, onEntry);
  if (start.startsWith('\x1f\x8b')) return (onEntry) => readTar(file, true, onEntry);
  if (start.startsWith('PK') || /\.zip$/i.test(file)) return (onEntry) => readZip(file, onEntry);
  throw new NeedsTarProgram();
}

/** Counts each entry with the directories that it implies. Throws as soon as the sum exceeds `bytesMax`. */
function createCounter(file: string, bytesMax: number): (path: string, sizeBytes: number) => void {
  const limit = createSizeLimit(bytesMax, `the content of ${file}`, 'leave the largest files out of the archive');
  // Hashes keep the set small, however long the names are.
  const known = new Set<string>();
  const knownInLowerCase = new Set<string>();
  const addTo = (set: Set<string>, path: string): boolean =>
    set.size < set.add(createHash('sha256').update(path).digest('binary').slice(0, 12)).size;
  const isNew = (parts: string[]): boolean => {
    const path = parts.join('/');
    if (!addTo(known, path)) return false;
    // The disks of macOS and Windows would merge the two.
    if (process.platform !== 'linux' && !addTo(knownInLowerCase, path.normalize().toLowerCase()))
      throw new Error(`${path} differs from another name only in case, so it needs a client on Linux`);
    return true;
  };
  return (path, sizeBytes) => {
    const parts = partsOf(path);
    limit.add(parts.join('/'), sizeBytes);
    isNew(parts);
    for (parts.pop(); parts.length > 0 && isNew(parts); parts.pop()) limit.add('', 0);
    limit.check();
  };
}
