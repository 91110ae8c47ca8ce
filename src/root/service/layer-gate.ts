/** Runs the imports of one service's releases one at a time, because its queue and its snapshot tasks share its layers. */
import { dirname, join } from 'node:path';
import { takeCommandLock } from '../../base/lock.ts';
import { isAdopted } from '../../systemd/adoption-record.ts';
import { rootClock } from '../../systemd/program-ports.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';

/** The other holder may have 100,000 files to write on a slow disk. */
const lockWaitMs = 20 * 60_000;

/**
 * Runs an import, and tells it whether it may make layers. The lock is in /run, so a full disk does not affect it.
 * Throws like `work` and `takeCommandLock`.
 */
export async function withLayerGate<T>(
  { name, base, runDir }: ServicePaths,
  work: (layered: boolean) => Promise<T>,
): Promise<T> {
  const path = join(dirname(runDir), `${name}.import.lock`);
  using _lock = await takeCommandLock(path, `writing a release of ${name}`, rootClock, lockWaitMs);
  // An adopted unit has mounts of its own, with or without `--as-root`.
  return await work(!isAdopted(base));
}
