/**
 * Finds data that a running service cannot write, or that is no longer what its processes have opened. Health checks pass
 * in both cases. It reads only tables of mounts, so it needs no root and touches no disk that may hang.
 */
import { join } from 'node:path';
import type { DataFault } from '../ports/conditions.ts';
import { isWithin, type MountRow, parseMountTable } from './disks/file-systems.ts';
import type { KnownDirectory } from './known-data.ts';
import type { MountTables } from './service-host.ts';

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

/** Whether two tables of one boot show the same directory of the same file system at this path. Pure. */
export const isSameSource = (one: string, other: string, path: string): boolean =>
  sourceOf(parseMountTable(one), path) === sourceOf(parseMountTable(other), path);

/** `atStart` is the host's table with which `web` has started. Replaced data comes before read-only data. Pure. */
export function findDataFault(tables: MountTables, known: KnownDirectory[], atStart: string): DataFault | undefined {
  const { state } = tables;
  const rows = parseMountTable(tables.host);
  const rowsAtStart = parseMountTable(atStart);

  // A sandbox keeps the state directory that it has mounted, also if that is renamed or deleted on the host.
  const sandboxes = tables.processes.map(parseMountTable).filter((own) => rowOf(own, state)?.path === state);
  if (sandboxes.some((own) => sourceOf(own, state) !== sourceOf(rows, state))) return { kind: 'replaced', path: state };

  let readOnly: DataFault | undefined;
  for (const { path: relative, mount } of known) {
    const path = join(state, relative);
    // Only the guard can follow a link, and it records the mount behind it.
    const row = rowOf(rows, mount === undefined || isWithin(path, mount.path) ? path : mount.path);
    if (row?.options.some((one) => refusesWrites.includes(one)) && !isReadOnlyOnPurpose(tables.fstab, row))
      readOnly ??= { kind: 'read-only', path: row.path };

    // An idle automount comes and goes.
    if (rows.some((one) => one.type === 'autofs' && isWithin(path, one.path))) continue;
    if (sourceOf(rowsAtStart, path) !== sourceOf(rows, path)) return { kind: 'replaced', path };
  }
  return readOnly;
}

export const remedyOfReplaced = (service: string): string =>
  `delete neither copy. Run \`claudecluster stop ${service}\`, and follow docs/operating/larger-disk.md#a-change-under-a-running-service`;
