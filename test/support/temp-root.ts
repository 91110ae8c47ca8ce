/**
 * Creates a temporary directory for each test run and removes it afterwards. Vitest kills its workers, so their exit
 * handlers cannot clean up. The name is short because socket paths have a length limit.
 */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { removeDir } from './temp.ts';

export default function setup(): () => void {
  const before = process.env.TMPDIR;
  // A part of CI or of the release proof has such a directory already.
  const dir = process.env.TEST_PART ?? mkdtempSync(join(tmpdir(), 'cct-'));
  process.env.TMPDIR = dir;
  // Packing keeps a cache, which would otherwise be in the user's home directory.
  process.env.XDG_CACHE_HOME = join(dir, 'cache');
  return () => {
    if (before === undefined) delete process.env.TMPDIR;
    else process.env.TMPDIR = before;
    if (dir !== process.env.TEST_PART) removeDir(dir);
  };
}
