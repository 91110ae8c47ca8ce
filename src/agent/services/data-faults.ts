/**
 * Finds data that a running service cannot write, or that is no longer what its processes have opened. Health checks pass
 * in both cases. It reads only tables of mounts, so it needs no root and touches no disk that may hang.
 */
import { join } from 'node:path';
import type { Clock } from '../../ports/clock.ts';
import type { DataFault, InstanceFindings } from '../../ports/conditions.ts';
import { isWithin, type MountRow, parseMountTable } from '../../services/disks/file-systems.ts';
import { type KnownDirectory, knownDataFile, readKnownData } from '../../services/known-data.ts';
import type { MountTables, ServiceHost } from '../../services/service-host.ts';
import { type InstanceStatus, never } from './instance-status.ts';

/** By path from the state directory, the file system and the directory in it that `web` has started with. */
type Sources = ReadonlyMap<string, string>;

const checkEveryMs = 10_000;

/** After an error, the ext4 of newer kernels shows one of the last two instead of `ro`. */
const refusesWrites = ['ro', 'emergency_ro', 'shutdown'];

/** The last one at the longest path. */
function rowOf(rows: MountRow[], path: string): MountRow | undefined {
  const above = rows.filter((row) => isWithin(path, row.path));
  return above.sort((one, two) => one.path.length - two.path.length).at(-1);
}

function sourceOf(rows: MountRow[], path: string): string {
  const row = rowOf(rows, path);
  return row === undefined ? '' : `${row.device} ${join(row.root, path.slice(row.path.length), '.')}`;
}

function isReadOnlyOnPurpose(fstab: string, { path }: MountRow): boolean {
  const entries = fstab.split('\n').map((line) => line.trim().split(/\s+/));
  return entries.some(
    ([device = '', point = '', , options = '']) =>
      !device.startsWith('#') && join(point, '.').replace(/(.)\/$/, '$1') === path && options.split(',').includes('ro'),
  );
}

/** Returns the sources for the next call, which gets none after a new start of `web`. Pure. */
export function findDataFault(
  tables: MountTables,
  known: KnownDirectory[],
  before: Sources = new Map(),
): { fault: DataFault | undefined; sources: Sources } {
  const { state } = tables;
  const rows = parseMountTable(tables.host);
  const sources = new Map(before);
  const faults: DataFault[] = [];

  // A sandbox keeps the state directory that it has mounted, also if that is renamed or deleted on the host.
  const sandboxes = tables.processes.map(parseMountTable).filter((own) => rowOf(own, state)?.path === state);
  if (sandboxes.some((own) => sourceOf(own, state) !== sourceOf(rows, state)))
    faults.push({ kind: 'replaced', path: state });

  for (const { path: relative, mount } of known) {
    const path = join(state, relative);
    // Only the guard can follow a link, and it records the mount behind it.
    const row = rowOf(rows, mount === undefined || isWithin(path, mount.path) ? path : mount.path);
    if (row?.options.some((one) => refusesWrites.includes(one)) && !isReadOnlyOnPurpose(tables.fstab, row))
      faults.push({ kind: 'read-only', path: row.path });

    // An idle automount comes and goes.
    if (rows.some((one) => one.type === 'autofs' && isWithin(path, one.path))) continue;
    const source = sourceOf(rows, path);
    if (!sources.has(relative)) sources.set(relative, source);
    if (sources.get(relative) !== source) faults.push({ kind: 'replaced', path });
  }
  return { fault: faults[0], sources };
}

/** The function takes each observation of the instance, and returns its finding. It never throws. */
export function createFaultWatch(
  { host, clock }: { host: Pick<ServiceHost, 'baseOf' | 'mountTables'>; clock: Pick<Clock, 'nowMs'> },
  name: string,
): (instance: Pick<InstanceStatus, 'state' | 'process'>) => Pick<InstanceFindings, 'dataFault'> {
  let latest: { incarnation: string; atMs: number; fault?: DataFault | undefined; sources?: Sources } | undefined;

  return ({ state, process }) => {
    // A process that waits for missing data has nothing open, so the late mount is no fault.
    if (process === null || process.state === 'stopped' || state === 'stopped' || state === 'absent') return {};
    const { incarnation } = process;
    if (latest?.incarnation !== incarnation) latest = { incarnation, atMs: never };
    if (clock.nowMs() - latest.atMs >= checkEveryMs) {
      const known = readKnownData(knownDataFile(host.baseOf(name)));
      const tables = known.length === 0 ? undefined : host.mountTables?.(name);
      const found = tables?.host ? findDataFault(tables, known, latest.sources) : {};
      latest = { incarnation, atMs: clock.nowMs(), ...found };
    }
    return latest.fault ? { dataFault: latest.fault } : {};
  };
}
