/**
 * Measures what takes the space on a host. It writes nothing, so it works on a full disk. Services control the trees:
 * GNU find follows no link, handles any depth, and prints only numbers.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { createLimiter } from '../../base/queue.ts';
import { within } from '../../base/within.ts';
import type { Clock } from '../../ports/clock.ts';
import { type DiskUsage, measureMs, type Space, type UsagePart } from '../../ports/disks.ts';
import { fileSystemsOf, isWithin, type Mount, mountOf, readMounts } from './file-systems.ts';
import { type DiskLayout, measuredPlaces, type Place, watchedPaths } from './layout.ts';

type Size = Pick<UsagePart, 'bytes' | 'inodes' | 'partial'>;
type Timers = Pick<Clock, 'nowMs' | 'sleep'>;

/** One endless tree leaves time for the others. */
const partMs = 30_000;
const concurrency = 4;
const spaceMs = 5_000;
/** Bounds the memory. Further files count with their share for each link. */
const linkedFilesMax = 500_000;

/** It omits a file system that does not respond. Throws errno errors. */
export async function measureDisks(
  layout: DiskLayout,
  clock: Timers,
  spaceOf: (path: string) => Promise<Space>,
): Promise<DiskUsage[]> {
  const untilMs = clock.nowMs() + measureMs;
  const mounts = readMounts(layout.mountTable);
  const places = measuredPlaces(layout).flatMap((place) => splitAtMounts(mounts, place));
  const inTurn = createLimiter(concurrency);
  const measure = async ({ path, device }: Mount): Promise<DiskUsage[]> => {
    const space = await within(clock, spaceMs, spaceOf(path)).catch(() => null);
    if (space === null) return [];
    const here = places.filter((place) => mountOf(mounts, place.path).device === device && existsSync(place.path));
    const parts = grouped(here).map(({ paths, ...part }) =>
      inTurn(async () => ({ ...part, ...(await sizeOf(paths, clock, Math.min(partMs, untilMs - clock.nowMs()))) })),
    );
    return [{ path, ...space, parts: await Promise.all(parts) }];
  };
  const all = fileSystemsOf(mounts, [...watchedPaths(layout), ...places.map(({ path }) => path)]);
  return (await Promise.all(all.map(measure))).flat();
}

/** A walk stays on its file system, so each other one below the place needs its own. */
const splitAtMounts = (mounts: Mount[], place: Place): Place[] => [
  place,
  ...mounts
    .filter(
      ({ path, device }) => isWithin(dirname(path), place.path) && mountOf(mounts, dirname(path)).device !== device,
    )
    .map(({ path }) => ({ ...place, path })),
];

type Group = Omit<Place, 'path'> & { paths: string[] };

function grouped(places: Place[]): Group[] {
  const groups = new Map<string, Group>();
  for (const { path, ...part } of places) {
    const key = `${part.kind} ${part.service}`;
    groups.set(key, { ...part, paths: [...(groups.get(key)?.paths ?? []), path] });
  }
  return [...groups.values()];
}

/** Counts allocated blocks, and a file with several links once. */
async function sizeOf(paths: string[], clock: Timers, timeoutMs: number): Promise<Size> {
  let [bytes, inodes] = [0, 0];
  if (timeoutMs <= 0) return { bytes, inodes, partial: true };
  const argv = ['find', ...paths, '-xdev', '-ignore_readdir_race', '-printf', '%y %n %i %b\\n'];
  const child = spawn('nice', argv, { cwd: '/', env: { PATH: process.env.PATH }, stdio: ['ignore', 'pipe', 'ignore'] });
  const ended = new Promise((resolve) => child.on('error', resolve).once('close', resolve));
  const linked = new Set<bigint>();
  createInterface(child.stdout).on('line', (row) => {
    const [type, links, inode = '', blocks] = row.split(' ');
    if (blocks === undefined) return;
    let share = 1;
    if (type !== 'd' && Number(links) > 1) {
      if (linked.has(BigInt(inode))) return;
      if (linked.size < linkedFilesMax) linked.add(BigInt(inode));
      else share /= Number(links);
    }
    bytes += share * Number(blocks) * 512;
    inodes += share;
  });
  const code = await within(clock, timeoutMs, ended);
  child.kill('SIGKILL');
  return { bytes: Math.round(bytes), inodes: Math.round(inodes), ...(code !== 0 && { partial: true }) };
}
