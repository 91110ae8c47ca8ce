/**
 * The serial numbers of releases that were taken in signed, as the keys of that day said: keys change, and what is old must not look
 * new by that.
 */
import { chmodSync } from 'node:fs';
import { z } from 'zod';
import { readTextOrNull, writeJsonAtomic } from '../../base/files.ts';
import { parseAs } from '../../base/parse-as.ts';
import { nodePaths } from '../../base/paths.ts';

const schema = z.looseObject({ serials: z.record(z.string(), z.int().min(0)) });
/** More than any node remembers as committed. */
const entriesMost = 100;

/**
 * The recorded serials by buildHash. Empty if the file is unreadable; the signatures are checked as well. Never throws.
 */
export function notedSerials(base: string): Record<string, number> {
  try {
    const parsed = parseAs(readTextOrNull(nodePaths(base).signedSerials) ?? '', schema);
    return 'value' in parsed ? parsed.value.serials : {};
  } catch {
    return {};
  }
}

/**
 * Records the serial of an admitted release, so that an old release does not pass as new after a key rotation. Throws
 * errno errors.
 */
export function noteSerial(base: string, hash: string, serial: number): void {
  const known = notedSerials(base);
  if (known[hash] === serial) return;
  const others = Object.entries(known).filter(([one]) => one !== hash);
  const serials = Object.fromEntries([...others, [hash, serial]].slice(-entriesMost));
  const path = nodePaths(base).signedSerials;
  writeJsonAtomic(path, { v: 1, serials });
  // The daemon's user must be able to read it, regardless of root's umask.
  chmodSync(path, 0o644);
}
