/** Installs a release that arrived as a list. Root's programs use this file, so it uses only Node.js builtins. */
import type { Disk } from '../../../base/files.ts';
import { type AssembleOptions, assembleRelease } from '../../../release/assemble.ts';
import { findIntactRelease } from '../../../release/install.ts';
import { readDamage, unmarkDamaged } from '../../trial/release-integrity.ts';
import { hasMarks } from './damage.ts';

/** Throws like `assembleRelease`. */
export async function importList(options: AssembleOptions, disk?: Disk): Promise<void> {
  const { base, hash } = options;
  await assembleRelease({ ...options, trustsLstat: options.share && !hasMarks(base) });
  // The repair of a shared file may have made other releases intact.
  for (const { release } of readDamage(base)) {
    if (release !== hash && (await findIntactRelease(base, release).catch(() => null)) !== null)
      unmarkDamaged(base, release, disk);
  }
}
