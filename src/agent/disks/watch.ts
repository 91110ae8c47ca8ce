/** Keeps the list of a host's low disks for its heartbeats. Build caches give way before a disk gets on that list. */
import { lstatSync } from 'node:fs';
import { join } from 'node:path';
import { orElse, quietly, readOrEmpty, writeJsonAtomic } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { within } from '../../base/within.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { LowDisk } from '../../ports/conditions.ts';
import type { Logger } from '../../ports/logger.ts';
import { fileSystemsOf, mountOf, readMounts } from '../../services/disks/file-systems.ts';
import { buildsOf, resolved, servicesOn, watchedPaths } from '../../services/disks/layout.ts';
import { lowDisksMax, lowDisksSchema } from '../../services/messages/disks.ts';
import type { DiskHost } from './host.ts';
import { judgeDisk } from './judge.ts';

export interface DiskWatchDeps {
  host: Omit<DiskHost, 'measure'>;
  clock: Clock;
  logger: Logger;
  /** `diskReserveBytes`. */
  reserveBytes: number | undefined;
  isBuilding(service: string): boolean;
  /** See spare.ts. Never rejects. */
  refillSpare(): Promise<void>;
}

export interface DiskWatch {
  lowDisks(): LowDisk[];
  /** Never rejects. */
  check(): Promise<void>;
  run(signal: AbortSignal): Promise<void>;
}

interface Watched {
  path: string;
  reserveBytes: number | undefined;
  has(path: string): boolean;
}

const checkMs = 5_000;
/** A check asks each file system once. Finding them takes time for each service, so that happens less often. */
const findMs = 30_000;
/** A warning waits this long for the deletion of caches. */
const dropMs = 15_000;

export function createDiskWatch(deps: DiskWatchDeps): DiskWatch {
  const { host, clock, logger } = deps;
  const file = join(host.layout.own, 'data', 'low-disks.json');
  let low = parseOrNull(readOrEmpty(file), lowDisksSchema) ?? [];
  let saved = JSON.stringify(low);
  let found = { disks: [] as Watched[], atMs: Number.NEGATIVE_INFINITY };
  const warned = new Set<string>();
  const warnOnce = (text: string, thrown: unknown): null => {
    const { message: error, detail } = asClusterError(thrown);
    if (!warned.has(text)) logger.warn({ error, ...detail }, text);
    warned.add(text);
    return null;
  };
  const dropCaches = createCacheDropper(deps, warnOnce);

  /** A file system that does not respond keeps its state. */
  const judge = async (disk: Watched, before?: LowDisk): Promise<LowDisk | undefined> => {
    const space = await within(clock, checkMs, host.space(disk.path)).catch((thrown: unknown) =>
      warnOnce(`cannot read the free space of ${disk.path}`, thrown),
    );
    return space === null ? before : judgeDisk({ ...disk, space }, before);
  };
  const checkDisk = async (disk: Watched): Promise<LowDisk | undefined> => {
    const before = low.find(({ path }) => path === disk.path);
    const now = await judge(disk, before);
    if (now === undefined) return undefined;
    const dropping = dropCaches(disk, async () => (await judge(disk, now)) !== undefined);
    if (before !== undefined) return now;
    await within(clock, now.critical ? checkMs : dropMs, dropping);
    return judge(disk);
  };
  const check = async (): Promise<void> => {
    void deps.refillSpare();
    try {
      if (clock.nowMs() - found.atMs >= findMs) found = { disks: findDisks(deps), atMs: clock.nowMs() };
    } catch (thrown) {
      return void warnOnce('cannot find the file systems of this host', thrown);
    }
    low = (await Promise.all(found.disks.map(checkDisk))).flatMap((one) => one ?? []).slice(0, lowDisksMax);
    if (JSON.stringify(low) === saved) return;
    // The next daemon needs it for the margin. On a full disk, a later check writes it.
    quietly(() => {
      writeJsonAtomic(file, low);
      saved = JSON.stringify(low);
    });
  };
  return {
    lowDisks: () => low,
    check,
    async run(signal) {
      while (!signal.aborted) await check().then(() => clock.sleep(checkMs, signal, 'poll'));
    },
  };
}

function findDisks({ host: { layout }, reserveBytes }: DiskWatchDeps): Watched[] {
  const mounts = readMounts(layout.mountTable);
  return fileSystemsOf(mounts, watchedPaths(layout)).map(({ path, device }) => {
    const has = (dir: string): boolean => mountOf(mounts, resolved(dir)).device === device;
    const hasReleases = [layout.base, layout.own, join(layout.base, 'services')].some(has);
    return { path, has, reserveBytes: hasReleases ? reserveBytes : undefined };
  });
}

/** The function drops a disk's caches while it is low, the least recently used first. It never rejects. */
function createCacheDropper(
  { host, logger, isBuilding }: DiskWatchDeps,
  warn: (text: string, thrown: unknown) => null,
): (disk: Watched, isLow: () => Promise<boolean>) => Promise<void> {
  /** The daemon may not see a cache, but each build changes the directory above it. Root is asked once for each change. */
  const handledMs = new Map<string, number>();
  const busy = new Set<string>();
  return async (disk, isLow) => {
    if (busy.has(disk.path)) return;
    busy.add(disk.path);
    const changed = servicesOn(host.layout).flatMap((service) => {
      const dir = buildsOf(host.layout, service);
      const atMs = orElse(() => lstatSync(dir, { throwIfNoEntry: false })?.mtimeMs, undefined);
      return atMs === undefined || atMs === handledMs.get(service) || !disk.has(dir) ? [] : { service, atMs };
    });
    for (const { service, atMs } of changed.sort((one, other) => one.atMs - other.atMs)) {
      if (isBuilding(service)) continue;
      const result = await host
        .dropCache(service)
        .catch((thrown: unknown) => warn('cannot drop a build cache', thrown));
      if (result) handledMs.set(service, atMs);
      if (!result?.dropped) continue;
      logger.info({ service, disk: disk.path }, 'dropped a build cache, because its disk is low');
      if (!(await isLow())) break;
    }
    busy.delete(disk.path);
  };
}
