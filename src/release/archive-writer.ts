/** Writes the entries of an archive into an empty directory. No entry can reach outside it, by `..` or through a link. */
import {
  closeSync,
  fchmodSync,
  linkSync,
  lstatSync,
  mkdirSync,
  openSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import type { OnEntry } from './archive-readers.ts';

/** Drops a leading slash, as tar does. Throws an Error for a path that no directory can contain. */
export function partsOf(path: string): string[] {
  const parts = path.split('/').filter((part) => part !== '' && part !== '.');
  if (parts.includes('..')) throw new Error(`${path} leads out of the archive`);
  // There a backslash separates directories, and a colon names a drive or a stream.
  if (process.platform === 'win32' && /[\\:]/.test(path)) throw new Error(`${path} is not a valid name on Windows`);
  if (path.length > 4096) throw new Error(`a path has ${path.length} characters`);
  return parts;
}

/** `onEntry` throws errno errors, or an Error for a forbidden entry. `close` releases a file that is half written. */
export function createArchiveWriter(root: string): { onEntry: OnEntry; close(): void; executables: Set<string> } {
  const executables = new Set<string>();
  let lastDirectory = root;
  let fd: number | null = null;
  const close = (): void => {
    const open = fd;
    fd = null;
    if (open !== null) closeSync(open);
  };
  /** No entry replaces a directory, so a path that has been checked stays safe. */
  const directoryAt = (parts: string[]): string => {
    if (join(root, ...parts) === lastDirectory) return lastDirectory;
    let dir = root;
    for (const part of parts) {
      dir = join(dir, part);
      const stats = lstatSync(dir, { throwIfNoEntry: false });
      if (stats === undefined) mkdirSync(dir, 0o755);
      else if (!stats.isDirectory()) throw new Error(`${parts.join('/')} leads through a link or a file`);
    }
    lastDirectory = dir;
    return dir;
  };
  const placeOf = (parts: string[]): string => join(directoryAt(parts.slice(0, -1)), parts.at(-1) ?? '.');
  const onEntry: OnEntry = ({ path, kind, mode, target }) => {
    if (kind === 'directory') return void directoryAt(partsOf(path));
    const place = placeOf(partsOf(path));
    const original = kind === 'hardlink' ? placeOf(partsOf(target)) : null;
    // tar writes a file that was named twice as a link to itself.
    if (original === place) return;
    // A later entry replaces an earlier one. It never writes through it.
    if (lstatSync(place, { throwIfNoEntry: false }) !== undefined) unlinkSync(place);
    if (original === null ? mode & 0o100 : executables.has(original)) executables.add(place);
    else executables.delete(place);
    if (original !== null) return void linkSync(original, place);
    if (kind === 'symlink') return void symlinkSync(target, place);
    const file = openSync(place, 'wx', 0o600);
    fd = file;
    // Modes are part of a build hash, whatever the umask.
    fchmodSync(file, mode & 0o777);
    return (chunk) => (chunk === null ? close() : writeFileSync(file, chunk));
  };
  return { onEntry, close, executables };
}
