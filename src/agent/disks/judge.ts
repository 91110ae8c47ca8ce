/** Decides whether a file system is low. Pure. */
import type { LowDisk } from '../../ports/conditions.ts';
import type { Space } from '../../ports/disks.ts';
import { defaultReserveBytes, reserveInodesOf } from '../../release/disk-space.ts';

/** The warning comes a tenth of the disk before the reserve, but at most this much. */
const leadMax = { bytes: 100 * 1024 ** 3, inodes: 5_000_000 };
/** The package's `service-build` ends a build at this many free inodes, or at a tenth of all. */
const buildInodes = 50_000;

export interface DiskFacts {
  path: string;
  space: Space;
  /** `diskReserveBytes`, if it applies to this file system. */
  reserveBytes?: number | undefined;
}

/** Returns `before` itself while the figures are close to it, because a worker's changed record is a write to the store. */
export function judgeDisk(facts: DiskFacts, before?: LowDisk): LowDisk | undefined {
  const order = before?.lacks === 'inodes' ? (['inodes', 'bytes'] as const) : (['bytes', 'inodes'] as const);
  const found = order.flatMap((lacks) => judge(facts, lacks, before?.lacks === lacks ? before : undefined) ?? []);
  return found.find(({ critical }) => critical) ?? found[0];
}

function judge({ path, space, reserveBytes }: DiskFacts, lacks: LowDisk['lacks'], before?: LowDisk): LowDisk | null {
  const { free, used, total: size } = space[lacks];
  // As in `df`, the blocks that only root may use do not count. Some images reserve most of their disk that way.
  const total = used + free;
  const usual = lacks === 'bytes' ? defaultReserveBytes(size) : Math.min(buildInodes, size / 10);
  const reserve = lacks === 'bytes' ? (reserveBytes ?? usual) : reserveInodesOf(size);
  const lead = Math.min(leadMax[lacks], total / 10);
  const margin = before ? lead / 2 : 0;
  if (total === 0 || free >= Math.max(reserve, usual) + lead + margin) return null;
  const critical = free <= reserve;
  const isClose = before && Math.abs(free - before.free) < lead / 10 && free >= before.free / 2;
  const isAsSevere = before?.critical ? free < reserve + lead / 10 : !critical;
  return isClose && isAsSevere ? before : { path, lacks, free, total, critical };
}
