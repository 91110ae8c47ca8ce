/** Renders what takes the space on disks. */
import { sumBy } from '../../base/sum.ts';
import type { Capacity, DiskUsage, UsageKind, UsagePart } from '../../ports/disks.ts';
import type { NodeUsage, UsageReport } from '../disk-usage.ts';
import { formatBytes } from '../duration.ts';
import { type Line, line, span, table } from './text.ts';

const labels = new Map<string, string>(
  Object.entries({
    releases: 'releases',
    'build-caches': 'build caches',
    data: 'data',
    overlays: 'overlays',
    'replaced-data': 'replaced data',
    'local-copies': 'local database copies',
    journal: 'journal',
    snapshots: 'snapshots',
    store: 'store, backups, audit',
  } satisfies Record<UsageKind, string>),
);
const alwaysShown: UsageKind[] = ['releases', 'build-caches', 'data', 'replaced-data', 'journal'];

/** Beyond `partsMax` on a disk, the smallest parts share one row. */
export function usageLines({ nodes, omitted }: UsageReport, partsMax = Number.POSITIVE_INFINITY): Line[] {
  return [
    ...nodes.flatMap((node) => nodeLines(node, partsMax)),
    ...(omitted > 0 ? [[], line(`… ${omitted} more: claudecluster status --disk NODE`, 'dim')] : []),
  ];
}

function nodeLines({ nodeId, disks, problem }: NodeUsage, partsMax: number): Line[] {
  if (problem !== undefined) return [[], line(`disks of ${nodeId} not measured: ${problem}`, 'warn')];
  const has = ({ parts }: DiskUsage, kind: UsageKind): boolean => parts.some((part) => part.kind === kind);
  const absent = alwaysShown.filter((kind) => !disks.some((disk) => has(disk, kind)));
  const main = disks.find((disk) => has(disk, 'releases'));
  return disks.flatMap((disk) => {
    const empty = disk === main ? absent.map((kind) => ({ kind, bytes: 0, inodes: 0 })) : [];
    return diskLines(nodeId, { ...disk, parts: [...disk.parts, ...empty] }, partsMax);
  });
}

const freeShare = ({ free, total }: Capacity): number => (total === 0 ? 1 : free / total);
const sum = (parts: UsagePart[], of: 'bytes' | 'inodes'): number => sumBy(parts, (part) => part[of]);

function diskLines(nodeId: string, { path, bytes, inodes, parts }: DiskUsage, partsMax: number): Line[] {
  const scarce = freeShare(inodes) < freeShare(bytes) ? 'inodes' : 'bytes';
  const rows = parts.toSorted((one, other) => other[scarce] - one[scarce]);
  const small = rows.length > partsMax ? rows.splice(partsMax - 1) : [];
  if (small.length > 0)
    rows.push({ kind: `${small.length} smaller parts`, bytes: sum(small, 'bytes'), inodes: sum(small, 'inodes') });
  const rest = [
    parts.some(({ partial }) => partial) ? 'other or not measured' : 'other files',
    formatBytes(Math.max(0, bytes.used - sum(parts, 'bytes'))),
    inodes.total === 0 ? '' : `${Math.max(0, inodes.used - sum(parts, 'inodes'))}`,
  ];
  const freeInodes = inodes.total === 0 ? '' : `, ${inodes.free} of ${inodes.total} inodes free`;
  const free = `${formatBytes(bytes.free)} of ${formatBytes(bytes.total)} free${freeInodes}`;
  const cells = [...rows.map(cellsOf), rest].map((row) => row.map((text) => line(text)));
  return [
    [],
    [span(`disk ${path} of ${nodeId}`, 'bold'), span(`  ${free}`)],
    ...table(['USED BY', 'SIZE', 'INODES'], cells, '  '),
  ];
}

function cellsOf({ kind, service, bytes, inodes, partial }: UsagePart): string[] {
  const [label, bound] = [labels.get(kind) ?? kind, partial ? 'at least ' : ''];
  return [service ? `${label} of ${service}` : label, bound + formatBytes(bytes), bound + inodes];
}
