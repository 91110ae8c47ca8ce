/**
 * Compares the known directories of a service with its disk. It changes nothing. A false alarm takes a healthy site down,
 * so it relies on no inode, device or owner: all of them change when data is copied or the application replaces a directory.
 */
import { existsSync, opendirSync, readdirSync, type Stats, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { errno, orElse } from '../../../base/files.ts';
import { resolveLinks } from '../../../base/resolve-links.ts';
import type { MissingData } from '../../../ports/conditions.ts';
import { engines, rootOf } from '../../../services/databases.ts';
import { isWithin, type Mount, mountOf, readMounts, readVolumes } from '../../../services/disks/file-systems.ts';
import { readWantedMounts } from '../../../services/disks/wanted-mounts.ts';
import { type KnownDirectory, type KnownMount, ownFilesPath } from '../../../services/known-data.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import { hasFile, isLasting } from './find-files.ts';

export interface DataPlace {
  state: string;
  /** The host's own table, because a sandbox adds mounts. Default: /proc/self/mountinfo. */
  mountTable?: string | undefined;
  /** The directory with `fstab` and systemd's units. Default: /etc. */
  etc?: string | undefined;
  /** Whether this start of `web` still runs. Its record lags behind a `systemctl stop`. Default: no. */
  isRunning?: ((start: ServiceProcess) => boolean) | undefined;
  /** Blocks while an application replaces a directory. Default: it sleeps. */
  pause?: ((ms: number) => void) | undefined;
}

export type Surveyed =
  | { is: 'present'; directory: KnownDirectory }
  /** The state directory is on the root file system, or has none of the application's own files. */
  | { is: 'unwatched'; directory: KnownDirectory }
  /** `awaited` is the mount point of the volume that would hold it, if that is known. */
  | ({ is: 'missing'; directory: KnownDirectory; awaited: string | undefined } & Pick<MissingData, 'cover' | 'cause'>);

/** An application may take this long between deleting a directory and creating the next one. */
const replacing = { withinMs: 500, pollMs: 10 };

const sleep = (ms: number): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

const isDatabase = (path: string): boolean => engines.some((engine) => rootOf(engine, '') === path);

/**
 * A directory that is present comes with its current mount. Throws errno errors if no table of mounts can be read.
 * @param usesFormer whether a running process has started with another directory than the one that is at this path now
 */
export function surveyData(
  place: DataPlace,
  known: KnownDirectory[],
  wallMs: number,
  usesFormer: (path: string) => boolean,
): Surveyed[] {
  if (known.length === 0) return [];
  // This also triggers an automount, so it precedes the table.
  const found = known.map((directory) => {
    const real = resolveLinks(join(place.state, directory.path));
    const isOwnFiles = directory.path === ownFilesPath;
    const isThere = isOwnFiles || isDatabase(directory.path) ? exists(real, !isOwnFiles) : existsSoon(real, place);
    const hasFiles = (afterMs?: number): boolean => hasFile(real, isOwnFiles ? isLasting : () => true, afterMs);
    return { directory, real, isOwnFiles, exists: isThere, hasFiles };
  });
  const table = place.mountTable ?? '/proc/self/mountinfo';
  const mounts = readMounts(table);
  const volumes = readVolumes(table);
  const isMounted = (path: string): boolean => mounts.some((mount) => mount.path === path);
  const hasLostMount = ({ directory: { mount }, real }: (typeof found)[number]): boolean =>
    mount !== undefined && isWithin(real, mount.path) && !isMounted(mount.path);
  const isSuspect = found.some((one) => (!one.exists && !one.isOwnFiles) || hasLostMount(one));
  const unmounted = isSuspect ? readWantedMounts(place.etc ?? '/etc').filter((path) => !isMounted(path)) : [];
  const wasCopiedBack = ({ path, sinceMs }: KnownMount): boolean =>
    found.some(({ directory, hasFiles }) => directory.mount?.path === path && hasFiles(sinceMs));

  return found.map((one): Surveyed => {
    const { directory, real, isOwnFiles, hasFiles } = one;
    const { mount } = directory;
    const missing = { is: 'missing', directory, awaited: unmounted.findLast((path) => isWithin(real, path)) } as const;
    if (mount !== undefined && hasLostMount(one) && (mount.leftInUse || usesFormer(real)))
      return { ...missing, directory: { ...directory, mount: { ...mount, leftInUse: true } }, cause: 'unmounted' };
    // systemd creates a state directory again, so only the loss of its mount shows that it is missing.
    if (!one.exists && !isOwnFiles) return missing;
    if (mount !== undefined && hasLostMount(one)) {
      // An empty mount point looks like a directory that the application has emptied.
      if ((mount.path === real || isOwnFiles) && !hasFiles()) return missing;
      // The volume has covered the files from which it was filled, and they are out of date.
      const mayHaveData = unmounted.includes(mount.path) || directory.hadFiles === true || hasFiles();
      if (mayHaveData && !wasCopiedBack(mount)) return { ...missing, awaited: mount.path };
    }
    const present = withMount(directory, mountOf(volumes, real), wallMs);
    const isEmptyVolume = (): boolean =>
      isOwnFiles ? !hasFiles() : directory.hadFiles === true && mount?.path === real && !exists(real, true);
    if (mount !== undefined && present.mount?.path === mount.path && isAnotherDisk(mount)) {
      if (isEmptyVolume()) return { ...missing, cause: 'blank' };
      // A bind mount from a volume that is not mounted shows the files below that volume's mount point.
      if (hasFiles() && !wasCopiedBack(mount)) return { ...missing, awaited: mount.path };
    }
    if (isOwnFiles && (present.mount === undefined || !hasFiles())) return { is: 'unwatched', directory };
    if (isOwnFiles || isDatabase(directory.path)) return { is: 'present', directory: present };
    if (hasFiles()) return { is: 'present', directory: { ...present, hadFiles: true } };
    const isNewMount = present.mount?.path === real && mount?.path !== real;
    return isNewMount && directory.hadFiles ? { ...missing, cover: real } : { is: 'present', directory: present };
  });
}

function withMount({ path, mount: before }: KnownDirectory, now: Mount, wallMs: number): KnownDirectory {
  if (now.path === '/') return { path };
  const sinceMs = before?.path === now.path ? before.sinceMs : wallMs;
  const { birthtimeMs = 0, ctimeMs = 0 } = statsOf(now.path) ?? {};
  // Without a time of creation, Node.js reports 0, or the time of the latest change.
  const created = birthtimeMs > 0 && birthtimeMs !== ctimeMs && { createdMs: Math.floor(birthtimeMs) };
  return { path, mount: { path: now.path, sinceMs, ...created } };
}

const statsOf = (path: string): Stats | null => orElse(() => statSync(path), null);

/** An application cannot replace the top directory of a mount, and a boot does not change its time of creation. */
function isAnotherDisk({ path, createdMs }: KnownMount): boolean {
  const stats = createdMs === undefined ? null : statsOf(path);
  return stats !== null && Math.floor(stats.birthtimeMs) !== createdMs;
}

/** It waits only if the parent directory has just changed. */
function existsSoon(real: string, { pause = sleep }: DataPlace): boolean {
  const isRecent = (): boolean => Date.now() - orElse(() => statSync(dirname(real)).mtimeMs, 0) < replacing.withinMs;
  for (let waitedMs = 0; !exists(real, false); waitedMs += replacing.pollMs) {
    if (waitedMs >= replacing.withinMs || !isRecent()) return false;
    pause(replacing.pollMs);
  }
  return true;
}

/** A path that cannot be examined counts as present. Unlike an application, a database never empties its directory. */
function exists(real: string, needsEntries: boolean): boolean {
  try {
    if (!statSync(real).isDirectory()) return true;
    if (needsEntries) return readdirSync(real).some((name) => name !== 'lost+found');
    // `stat` alone does not trigger an automount on the directory itself.
    opendirSync(real).closeSync();
    return true;
  } catch (thrown) {
    return !['ENOENT', 'ENOTDIR'].includes(errno(thrown)) || isHiddenFromRoot(real);
  }
}

/** The sandboxes of root's programs show an empty /home, in which no user's directory exists. */
function isHiddenFromRoot(real: string): boolean {
  const [top] = /^\/(home|root)(?=\/)/.exec(real) ?? [];
  return top !== undefined && existsSync(top) && orElse(() => readdirSync(top).length === 0, false);
}
