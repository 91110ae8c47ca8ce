/** Reads the kernel's counters of a host, and turns two readings into the figures of the time between them. */

import { freemem, totalmem } from 'node:os';
import { tickMs } from '../../base/boot.ts';
import { orElse, readOrEmpty } from '../../base/files.ts';
import { sum, sumBy } from '../../base/sum.ts';
import type { PressureResource } from '../../ports/conditions.ts';
import { fileSystemsOf, readMounts } from '../../services/disks/file-systems.ts';
import { watchedPaths } from '../../services/disks/layout.ts';
import type { HostFigures, ProcessUse, Use } from '../../services/messages/top.ts';
import type { ProcessCounters } from '../../services/service-host.ts';
import { mergeRows, sumTimed } from '../../services/top/sums.ts';
import type { DiskHost } from '../disks/host.ts';

/** The times only grow. */
export interface MachineCounters {
  cores: number;
  cpuMs: number;
  memoryBytes: number;
  memoryTotalBytes: number;
  waitedMs?: Record<PressureResource, number>;
}

export interface Machine {
  /** Never throws. */
  read(): MachineCounters;
}

export interface Reading extends MachineCounters {
  /** On the monotonic clock. */
  atMs: number;
  wallMs: number;
  processes: ProcessCounters[];
}

/** The processor time of the kernel, the hypervisor, a container's neighbours, and units that have ended. */
export const unnamedProcess = '(unaccounted)';
/** The mean of a shorter step says little about its minute. */
const peakMinMs = 10_000;

/** @param readWaits default: the machine is no server, so its waits are no fault */
export function createMachine(readWaits?: () => MachineCounters['waitedMs']): Machine {
  return {
    read() {
      const stat = readOrEmpty('/proc/stat') ?? '';
      const ticks = /^cpu +(.*)/.exec(stat)?.[1]?.split(' ').map(Number) ?? [];
      // All but idle and iowait. Time that the hypervisor has taken is not available either.
      const cpuMs = tickMs * sum([...ticks.slice(0, 3), ...ticks.slice(5, 8)]);
      const waitedMs = readWaits?.();
      return {
        cores: stat.match(/^cpu\d/gm)?.length ?? 1,
        cpuMs,
        memoryBytes: totalmem() - freemem(),
        memoryTotalBytes: totalmem(),
        ...(waitedMs && { waitedMs }),
      };
    },
  };
}

/** Of its bytes or its inodes, as `df` counts. Returns undefined if no disk responds. */
export async function fullestDiskPercent({
  layout,
  space,
}: Pick<DiskHost, 'layout' | 'space'>): Promise<number | undefined> {
  const disks = orElse(() => fileSystemsOf(readMounts(layout.mountTable), watchedPaths(layout)), []);
  const spaces = await Promise.all(disks.map(({ path }) => space(path).catch(() => null)));
  const shares = spaces
    .flatMap((one) => (one ? [one.bytes, one.inodes] : []))
    .flatMap(({ used, free }) => (used > 0 ? used / (used + free) : []));
  return shares.length === 0 ? undefined : 100 * Math.max(...shares);
}

const grown = (before: number, now: number): number => Math.max(0, Math.round(now - before));

/** Of processes that run at the same time. */
const together = (all: Pick<Use, 'cpuMs' | 'memoryBytes'>[]): Use => ({
  cpuMs: sumBy(all, ({ cpuMs }) => cpuMs),
  peak: { cores: 0, atMs: 0 },
  memoryBytes: sumBy(all, ({ memoryBytes }) => memoryBytes),
});

/** The result has no peaks and no requests. Pure. */
export function figuresBetween(before: Reading, now: Reading, services: string[]): HostFigures {
  const earlier = new Map(before.processes.map((one) => [one.id, one]));
  const used = now.processes.map((one) => ({
    ...one,
    cpuMs: grown(earlier.get(one.id)?.cpuMs ?? 0, one.cpuMs),
    diskWaitMs: grown(earlier.get(one.id)?.diskWaitMs ?? 0, one.diskWaitMs),
  }));
  const cpuMs = grown(before.cpuMs, now.cpuMs);
  const rest = {
    id: '',
    process: unnamedProcess,
    cpuMs: grown(together(used).cpuMs, cpuMs),
    memoryBytes: 0,
    diskWaitMs: 0,
  };
  const processes = mergeRows<ProcessCounters, ProcessUse>(
    [...used, rest],
    ({ service = '', process }) => `${service} ${process}`,
    (same, { service, process }) => ({
      ...(service && { service }),
      process,
      ...together(same),
      diskWaitMs: sumBy(same, ({ diskWaitMs }) => diskWaitMs),
    }),
  ).filter((one) => one.cpuMs > 0 || one.memoryBytes > 0);
  const byService = Map.groupBy(processes, ({ service }) => service);
  const observedMs = Math.ceil(now.atMs - before.atMs);
  const waited = (resource: PressureResource): number =>
    grown(before.waitedMs?.[resource] ?? Number.POSITIVE_INFINITY, now.waitedMs?.[resource] ?? 0);
  return {
    ...together([{ cpuMs, memoryBytes: now.memoryBytes }]),
    fromMs: now.wallMs - observedMs,
    toMs: now.wallMs,
    observedMs,
    cores: now.cores,
    memoryTotalBytes: now.memoryTotalBytes,
    ...(now.waitedMs && { waitedMs: { cpu: waited('cpu'), memory: waited('memory'), disk: waited('disk') } }),
    processes,
    services: services.map((service) => ({ service, ...together(byService.get(service) ?? []), ...sumTimed([]) })),
  };
}

/** Makes the means of one minute its peaks. Pure. */
export function withPeaks(minute: HostFigures): HostFigures {
  const withPeak = <T extends Use>(one: T): T => {
    const cores = Number((one.cpuMs / Math.max(minute.observedMs, peakMinMs)).toFixed(3));
    return { ...one, peak: { cores, atMs: minute.toMs } };
  };
  return { ...withPeak(minute), processes: minute.processes.map(withPeak), services: minute.services.map(withPeak) };
}
