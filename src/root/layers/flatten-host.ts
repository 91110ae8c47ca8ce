/**
 * Flattens the releases of all services on a host whose gate is closed (gate.ts). The units need no change: they mount
 * what a release's record names, which is then nothing.
 */
import { isBuildHash } from '../../base/build-hash.ts';
import { namesIn } from '../../base/files.ts';
import { isServiceName } from '../../base/service-names.ts';
import { asClusterError } from '../../errors.ts';
import { isOnDisk } from '../../guard/service/releases/damage.ts';
import { isMismatch } from '../../guard/service/releases/verify.ts';
import { markDamaged } from '../../guard/trial/release-integrity.ts';
import { diskError } from '../../release/disk-space.ts';
import { flattenRelease } from '../../release/flatten.ts';
import { mountsDir, readLayers } from '../../release/layers.ts';
import { compareRelease } from '../../release/stored-list.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { createHostDisk, rootClock } from '../../systemd/program-ports.ts';
import { type ServicePaths, servicePaths, servicesOf } from '../../systemd/service-paths.ts';
import { hostAllowsLayers, withImportLock } from './gate.ts';

type Say = (line: string) => void;

/** Returns false if a release still needs flattening. It says why, and continues with the other services. */
export async function flattenHost(host: HostPaths, say: Say): Promise<boolean> {
  // The node may have returned to a newer daemon before a retry.
  if (hostAllowsLayers(host)) return true;
  // dpkg may run in a rescue system, which lacks the directory of the locks.
  createHostDisk().mkdir(host.run);
  let isDone = true;
  for (const name of namesIn(servicesOf(host.base)).filter(isServiceName)) {
    const paths = servicePaths(host, name);
    try {
      await withImportLock(paths, () => flattenService(paths, say));
    } catch (thrown) {
      const { message, detail } = asClusterError(diskError(thrown, 'linking files'));
      const reason = [message, detail.seen, detail.next].filter(Boolean).join('; ');
      say(`cannot flatten the releases of ${name}: ${reason}`);
      isDone = false;
    }
  }
  return isDone;
}

async function flattenService({ name, base }: ServicePaths, say: Say): Promise<void> {
  // A power cut can leave a record without its release, which an older package may import later.
  for (const release of namesIn(mountsDir(base)).filter(isBuildHash)) {
    if (readLayers(base, release).length === 0) continue;
    const title = `release ${release.slice(0, 12)} of ${name}`;
    try {
      await flattenRelease(base, release);
      await compareRelease(base, release);
      say(`flattened ${title}`);
    } catch (thrown) {
      // Pruning takes no lock, because a commit or a rollback would wait for it.
      if (!isOnDisk(base, release)) continue;
      if (!isMismatch(thrown)) throw thrown;
      const why = asClusterError(thrown).message;
      markDamaged(base, { release, why, at: rootClock.wallIso() }, createHostDisk());
      say(`${title} is damaged: ${why}. Another host or its next deployment repairs it`);
    }
  }
}
