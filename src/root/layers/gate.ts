/**
 * Decides whether a host may store a release with layers. An older package would start such a release with empty
 * directories, and an older daemon could not send it.
 *
 * A downgrade first closes this gate, and then flattens each service under its import lock (flatten-host.ts). An import
 * asks the gate under the same lock, so it is either flattened or flat.
 */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { lockHolder, takeCommandLock } from '../../base/lock.ts';
import { isCount, isRecord, readFields } from '../../base/strict-fields.ts';
import { openProbation, openTrial, readInstalled } from '../../guard/trial/trial-view.ts';
import { releasePath } from '../../release/store.ts';
import { isAdopted } from '../../systemd/adoption-record.ts';
import { readHostPackage } from '../../systemd/host-package.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { rootClock } from '../../systemd/program-ports.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';
import { readStart } from '../node/daemon-state.ts';

/** The first protocol of a daemon, and the first contract of a package, that know layers. */
const since = { protocol: 7, contract: 6 };
/** The other holder may have 100,000 files to write on a slow disk. */
const lockWaitMs = 20 * 60_000;

/** The root helper holds this lock while it activates an older daemon. */
export const downgradeLockOf = (run: string): string => join(run, 'downgrade.lock');

/** The package's `prerm` writes this file before a downgrade or a removal, and its `postinst` deletes it. */
const leavingMarkOf = (host: HostPaths): string => join(dirname(host.package), 'tmpfiles.d/claudecluster-flat.conf');

/** Whether this release of claudecluster reads layers. One that cannot be read does not. */
export function daemonKnowsLayers(base: string, release: string): boolean {
  const { claudecluster } = readFields(join(releasePath(base, release), 'package.json'));
  const max = isRecord(claudecluster) && isRecord(claudecluster.protocol) ? claudecluster.protocol.max : undefined;
  return isCount(max) && max >= since.protocol;
}

function packageAllowsLayers(host: HostPaths): boolean {
  // The installer of an older tarball runs none of our scripts, so nothing could flatten the releases before it.
  const isFromTarball = existsSync(join(host.package, 'tarball'));
  if (isFromTarball || existsSync(leavingMarkOf(host))) return false;
  return (readHostPackage(host.package)?.contract ?? 0) >= since.contract;
}

/** The rollback targets of a trial and of a probation count too, so that neither rollback has anything to flatten. */
function daemonsAllowLayers({ base, run }: HostPaths): boolean {
  // An update writes each of these before it removes the one above, so they are read in this order.
  if (lockHolder(downgradeLockOf(run)) !== null) return false;
  const trial = openTrial(base);
  const probation = openProbation(base);
  const installed = readInstalled(base);
  if (installed === null) return false;
  return [trial?.release, trial?.knownGood, probation?.previous, installed, readStart(run)?.release]
    .filter((release) => typeof release === 'string')
    .every((release) => daemonKnowsLayers(base, release));
}

export const hostAllowsLayers = (host: HostPaths): boolean => packageAllowsLayers(host) && daemonsAllowLayers(host);

/** Runs an import, and tells it whether it may make layers. Throws like `withImportLock`. */
export function withLayerGate<T>(
  host: HostPaths,
  paths: ServicePaths,
  work: (layered: boolean) => Promise<T>,
): Promise<T> {
  // An adopted unit has mounts of its own, with or without `--as-root`.
  return withImportLock(paths, () => work(!isAdopted(paths.base) && hostAllowsLayers(host)));
}

/** The lock is in /run, so a full disk does not affect it. Throws like `work` and `takeCommandLock`. */
export async function withImportLock<T>({ name, runDir }: ServicePaths, work: () => Promise<T>): Promise<T> {
  const path = join(dirname(runDir), `${name}.import.lock`);
  const unlock = await takeCommandLock(path, `writing a release of ${name}`, rootClock, lockWaitMs);
  try {
    return await work();
  } finally {
    unlock();
  }
}
