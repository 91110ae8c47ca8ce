/**
 * Gives each build a sandbox of its own (design/hosts.md). The package's script `service-build` watches the disk
 * meanwhile, and cleans up after the end. Except for `readBuildEnd`, these functions run as root in the service's
 * request queue.
 */
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
  statfsSync,
  unlinkSync,
} from 'node:fs';
import { isIP } from 'node:net';
import { freemem } from 'node:os';
import { dirname, join } from 'node:path';
import { namesIn, orElse, quietly, readTextOrNull, writeTextAtomic } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { BuildPlan, BuildRunner } from '../../guard/service/ports.ts';
import type { AssembleOptions } from '../../release/assemble.ts';
import { readDiskSpace } from '../../release/disk-space.ts';
import { discard } from '../../release/trash.ts';
import { toRead } from '../../release/tree-hash.js';
import { buildPath, spoolName } from '../../services/build-protocol.ts';
import { isRunId } from '../../services/job.ts';
import { credentialFile, writeCredential } from '../../systemd/credentials.ts';
import { readBuildEnd } from '../../systemd/events.ts';
import { buildCachePath, buildEvent, buildUnit, type ServicePaths, streamSocket } from '../../systemd/service-paths.ts';
import { requireFileOf } from '../as-owner.ts';
import { formatSocket, readUnitFiles, unitFile, writeUnit } from './derived-unit.ts';
import type { SystemdGuard } from './unit.ts';

const watcherOf = ({ name }: ServicePaths, id: string): string => `claudecluster-build-watch@${name}:${id}.service`;
/** Only root can enter it. It has the cache, and the directory of a build. */
const buildsOf = ({ base }: ServicePaths): string => join(base, 'builds');

/** Shares of the available memory: for a build by default, and for one that asks for more. */
export const memoryShare = { default: 0.75, max: 0.9 };
/** Less would not suffice for the build's program and a package manager. */
export const memoryBytesMin = 256 * 2 ** 20;
/** The build's program keeps the cache smaller than this, unless it is killed or the script interferes. */
const cacheMax = { bytes: 4 * 2 ** 30, shareOfDisk: 0.1 };

export interface BuildHost {
  /** The disk reserve, in bytes. Default: see `readDiskSpace`. */
  reserveBytes(): number | undefined;
  /** MemAvailable, in bytes. Default: that of this machine. */
  availableBytes?(): number;
  /** Default: /etc/resolv.conf. */
  resolvConf?: string;
}

export function withBuilds(guard: SystemdGuard, host: BuildHost): SystemdGuard {
  const dir = buildsOf(guard.paths);
  const builds: BuildRunner = {
    caches: () => [...namesIn(dir).filter(isRunId), ''].map((id) => join(dir, id, 'cache')),
    start: (plan) => start(guard, host, plan),
    // The command fails for a unit that is gone.
    stop: async (id) =>
      void (await guard.systemctl(['stop', '--no-block', buildUnit(guard.paths, id)]).catch(() => '')),
  };
  return { ...guard, unit: { ...guard.unit, builds } };
}

async function start(guard: SystemdGuard, host: BuildHost, plan: BuildPlan): Promise<void> {
  const { paths, systemctl, disk } = guard;
  const { id, secrets } = plan;
  if (readBuildEnd(paths, id) !== null || existsSync(buildEvent(paths, id, 'limits'))) return;
  await endAllBuilds(guard);
  const { reserveBytes, spareBytes, cacheBytes } = await readDiskLimits(paths, host);
  const { template, dropIns } = await readUnitFiles(guard, `claudecluster-build@${paths.name}.service`);
  const { memoryBytes, swapBytes } = memoryLimits((host.availableBytes ?? freemem)(), plan.memoryBytes);
  const settings = formatSettings(
    paths,
    { ...plan, memoryBytes, swapBytes, spareBytes },
    linkLocalResolvers(host.resolvConf),
  );
  try {
    createDirectories(paths, id);
    writeTextAtomic(
      buildEvent(paths, id, 'limits'),
      `${reserveBytes} ${Math.floor(cacheBytes / 1024)} ${memoryBytes}\n`,
      disk,
    );
    writeCredential(guard, `build-${id}`, { secrets });
    const socket = formatSocket('streams of a build', streamSocket(paths, id), { untilUnneeded: true });
    writeUnit(guard, buildUnit(paths, id, 'socket'), socket);
    writeUnit(guard, buildUnit(paths, id), [template, settings, ...dropIns].join('\n'));
    await systemctl(['start', buildUnit(paths, id)]).catch((cause: ClusterError) => {
      const detail = { ...cause.detail, next: `on that host, see journalctl -u ${buildUnit(paths, id)}` };
      throw new ClusterError('service-manager', 'the sandbox of the build did not start', detail, cause);
    });
  } catch (thrown) {
    await endAllBuilds(guard);
    throw thrown;
  }
}

/**
 * A host runs one build at a time, so any other has lost its daemon or is ending. Stopping its watcher ends it, and waits
 * until its cache is back. What remains then belongs to a build whose watcher has never started.
 */
async function endAllBuilds({ paths, systemctl }: SystemdGuard): Promise<void> {
  await systemctl(['stop', 'claudecluster-build-watch@*.service']).catch(() => '');
  for (const id of namesIn(buildsOf(paths)).filter(isRunId)) {
    const units = ['service', 'socket'].map((type) => unitFile(paths, buildUnit(paths, id, type)));
    for (const file of [credentialFile(paths, `build-${id}`), ...units, buildEvent(paths, id, 'limits')])
      rmSync(file, { force: true });
    await discard(paths.base, join(buildsOf(paths), id));
  }
}

/**
 * Returns the file into which the running build has written the contents of this release. The build chooses only the
 * last name of its path, and root hashes what it copies from there. `open` throws like `openRegularFile`.
 */
export function findSpool(paths: ServicePaths, release: string): AssembleOptions['spool'] {
  for (const id of namesIn(buildsOf(paths)).filter(isRunId)) {
    const [cache, file] = [join(buildsOf(paths), id, 'cache'), join(buildsOf(paths), id, 'tmp', spoolName(release))];
    if (lstatSync(file, { throwIfNoEntry: false }) === undefined) continue;
    // The build's user cannot enter the directories above, so root opens the file itself.
    const open = (): number => requireFileOf([lstatSync(cache).uid], file, openSync(file, toRead));
    return { open, remove: () => quietly(() => unlinkSync(file)) };
  }
  return undefined;
}

/** Throws ClusterError 'disk' if the disk has only its reserve left. */
async function readDiskLimits(
  { base }: ServicePaths,
  host: BuildHost,
): Promise<Record<'reserveBytes' | 'spareBytes' | 'cacheBytes', number>> {
  const { freeBytes, reserveBytes } = await readDiskSpace(base, host.reserveBytes());
  if (freeBytes <= reserveBytes) {
    throw new ClusterError('disk', 'not enough disk space for a build', {
      seen: `${freeBytes} bytes free`,
      wanted: `more than the ${reserveBytes} bytes reserved for the store and the daemon`,
      next: 'free up disk space on this node, or lower diskReserveBytes',
    });
  }
  const { blocks, bsize } = statfsSync(base);
  const cacheBytes = Math.min(cacheMax.bytes, blocks * bsize * cacheMax.shareOfDisk);
  return { reserveBytes, spareBytes: freeBytes - reserveBytes, cacheBytes };
}

/**
 * A build never gets memory that the host's services use when it starts. If it asks for more, it may have the rest as
 * swap. Throws ClusterError 'refused' if the default would be too little.
 */
function memoryLimits(availableBytes: number, wantedBytes?: number): { memoryBytes: number; swapBytes: number } {
  const share = Math.floor(availableBytes * (wantedBytes ? memoryShare.max : memoryShare.default));
  if (wantedBytes) return { memoryBytes: Math.min(wantedBytes, share), swapBytes: Math.max(0, wantedBytes - share) };
  if (share >= memoryBytesMin) return { memoryBytes: share, swapBytes: 0 };
  throw new ClusterError('refused', 'not enough available memory for a build', {
    seen: `${Math.floor(share / 2 ** 20)} MiB to spare`,
    wanted: `at least ${memoryBytesMin / 2 ** 20} MiB`,
    next: 'add memory, or add swap and set `buildMemory`; or build elsewhere and deploy without `build`',
  });
}

/** Some clouds have their name server at such an address. */
export function linkLocalResolvers(resolvConf = '/etc/resolv.conf'): string[] {
  const text = orElse(() => readTextOrNull(resolvConf), null) ?? '';
  return (text.match(/(?<=^nameserver[ \t]+)(?:169\.254\.|fe80:)[\da-f.:]+/gim) ?? []).filter((one) => isIP(one) !== 0);
}

/** The build takes the cache with it. Only `service-build` returns it, so no end of a build leaves one that is too large. */
function createDirectories(paths: ServicePaths, id: string): void {
  const dir = join(buildsOf(paths), id);
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  quietly(() => renameSync(join(buildsOf(paths), 'cache'), join(dir, 'cache')));
  for (const name of ['cache', 'tmp']) mkdirSync(join(dir, name), { recursive: true });
  chmodSync(join(dir, 'tmp'), 0o1777);
}

function formatSettings(
  paths: ServicePaths,
  {
    id,
    timeoutMs,
    memoryBytes,
    swapBytes,
    spareBytes,
  }: Required<BuildPlan> & Record<'swapBytes' | 'spareBytes', number>,
  resolvers: string[],
): string {
  const [socket, watcher, dir] = [buildUnit(paths, id, 'socket'), watcherOf(paths, id), join(buildsOf(paths), id)];
  // The build's directory is in the cache, so installed files move by `rename`. Package managers use the cache's second
  // mount, from which they cannot make hard links: a build that changed such a file would change their store.
  // A timeout of 0 would mean no limit.
  return `[Unit]
Requires=${socket}
BindsTo=${watcher}
After=${socket} ${watcher}
[Service]
ExecStartPre=+/usr/lib/claudecluster/service-build own %i ${buildCachePath}
LoadCredential=secrets:${credentialFile(paths, `build-${id}`)}
BindPaths=${dir}/cache:${dirname(buildPath)} ${dir}/cache:${buildCachePath} ${dir}/tmp:/tmp ${dir}/tmp:/var/tmp
RuntimeMaxSec=${Math.max(1, timeoutMs)}ms
MemoryMax=${memoryBytes}
MemorySwapMax=${swapBytes}
LimitFSIZE=${spareBytes}
${resolvers.map((address) => `IPAddressAllow=${address}\n`).join('')}`;
}
