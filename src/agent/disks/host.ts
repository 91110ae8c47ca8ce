/** The daemon's access to the disks of its host: on its own, or on an installed host with root's help. */
import { join } from 'node:path';
import type { Clock } from '../../ports/clock.ts';
import { type DiskUsage, measureMs, type Space } from '../../ports/disks.ts';
import { readSpace, sharingCalls } from '../../services/disks/file-systems.ts';
import { type DiskLayout, dropBuildCache } from '../../services/disks/layout.ts';
import { measureDisks } from '../../services/disks/measure.ts';
import { installedLayout } from '../../systemd/disk-layout.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { callOnDemand } from '../../systemd/on-demand.ts';
import { readAnswer } from '../systemd/helper-client.ts';

/** The functions throw ClusterError and errno errors. */
export interface DiskHost {
  layout: DiskLayout;
  space(mountPoint: string): Promise<Space>;
  dropCache(service: string): Promise<{ dropped: boolean }>;
  measure(): Promise<DiskUsage[]>;
}

export function createOwnDisks(layout: DiskLayout, clock: Clock): DiskHost {
  const space = sharingCalls(readSpace);
  return {
    layout,
    space,
    dropCache: (service) => dropBuildCache(layout, service),
    measure: () => measureDisks(layout, clock, space),
  };
}

/** The daemon's unit has other mounts there. */
const covered = /^\/(home|root|tmp|var\/tmp)(\/|$)/;

export function createInstalledDisks(paths: HostPaths): DiskHost {
  const ask = async <T>(verb: string, of = ''): Promise<T> => {
    const socket = join(paths.run, 'disks.sock');
    return readAnswer<T>(await callOnDemand(socket, 'claudecluster-disks', { verb, of }, measureMs + 10_000));
  };
  return {
    layout: installedLayout(paths),
    // On most hosts the daemon reaches every mount point, so root's program does not run.
    space: sharingCalls((path) =>
      covered.test(path) ? ask<Space>('space', path) : readSpace(path).catch(() => ask<Space>('space', path)),
    ),
    dropCache: (service) => ask('drop-cache', service),
    measure: async () => (await ask<{ disks: DiskUsage[] }>('measure')).disks,
  };
}

/** Callers share a measurement. Its result lasts twice as long as it took, so that viewers cannot keep a disk busy. */
export function shareMeasurements(host: Pick<DiskHost, 'measure'>, clock: Pick<Clock, 'nowMs'>): DiskHost['measure'] {
  let result: Promise<DiskUsage[]> | undefined;
  let untilMs = 0;
  return () => {
    const startMs = clock.nowMs();
    if (result !== undefined && startMs < untilMs) return result;
    untilMs = Number.POSITIVE_INFINITY;
    result = host.measure().finally(() => {
      untilMs = clock.nowMs() + 2 * (clock.nowMs() - startMs);
    });
    return result;
  };
}
