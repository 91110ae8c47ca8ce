/** Watches a running instance for data that is read-only or was replaced. */

import { readStartMounts } from '../../../guard/service/data/start-mounts.ts';
import type { InstanceFiles } from '../../../guard/service/ports.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { DataFault, InstanceFindings } from '../../../ports/conditions.ts';
import { findDataFault } from '../../../services/data-faults.ts';
import { knownDataFile, readKnownData } from '../../../services/known-data.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { type InstanceStatus, never } from '../health/instance-status.ts';

interface Watched {
  incarnation: string;
  atMs: number;
  /** The host's mounts at the start. If the guard has not recorded them, the first table that was seen stands in. */
  atStart?: string;
  fault?: DataFault | undefined;
}

const checkEveryMs = 10_000;

/** The function takes each observation of the instance, and returns its finding. It never throws. */
export function createFaultWatch(
  { host, clock }: { host: Pick<ServiceHost, 'mountTables'>; clock: Pick<Clock, 'nowMs'> },
  name: string,
  files: InstanceFiles,
): (instance: Pick<InstanceStatus, 'state' | 'process'>) => Pick<InstanceFindings, 'dataFault'> {
  let latest: Watched | undefined;

  function check({ incarnation, atStart: before }: Watched): Watched {
    const atMs = clock.nowMs();
    const known = readKnownData(knownDataFile(files.base));
    const tables = known.length === 0 ? undefined : host.mountTables?.(name);
    if (!tables?.host) return { incarnation, atMs };
    const atStart = before ?? readStartMounts(files, incarnation) ?? tables.host;
    return { incarnation, atMs, atStart, fault: findDataFault(tables, known, atStart) };
  }

  return ({ state, process }) => {
    // A process that waits for missing data has nothing open, so the late mount is no fault.
    if (process === null || process.state === 'stopped' || state === 'stopped' || state === 'absent') return {};
    const { incarnation } = process;
    if (latest?.incarnation !== incarnation) latest = { incarnation, atMs: never };
    if (clock.nowMs() - latest.atMs >= checkEveryMs) latest = check(latest);
    return latest.fault ? { dataFault: latest.fault } : {};
  };
}
