/** Selects the Node.js binary for the daemon: the one that its release names, if that is usable. */
import { join } from 'node:path';
import { runtimeOf, runtimePath, runtimeProgram } from '../../release/runtime.ts';
import { hashTreeSync } from '../../release/tree-hash.js';
import { lastExitFailed } from './daemon-state.ts';

/**
 * Returns the Node.js binary for the release in `run`, or '' if there is none. The launcher uses the package's binary
 * for '' and for a missing file. Never throws.
 */
export function selectRuntime(base: string, run: string | null): string {
  try {
    const hash = run === null ? null : runtimeOf(run);
    if (hash === null) return '';
    const dir = runtimePath(base, hash);
    // A damaged binary would be started forever, and a node that never starts cannot be repaired by staging.
    // Hashing Node.js takes half a second, so it is skipped after a clean exit, such as a restart for an update.
    if (lastExitFailed(base) && hashTreeSync(dir).entries[0]?.content !== hash) return '';
    return join(dir, runtimeProgram);
  } catch {
    return '';
  }
}
