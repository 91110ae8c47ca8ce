/** Tells the checks of a service's data what an installed host has mounted, and what runs there. */
import { readFileSync } from 'node:fs';
import { orElse } from '../base/files.ts';
import type { MountTables, ServiceProcess } from '../services/service-host.ts';
import { readUnitStart } from './events.ts';
import { hostMountTable } from './host-paths.ts';
import { eventsOf, type ServicePaths } from './service-paths.ts';

interface HostDataPlace {
  mountTable: string;
  isRunning(start: ServiceProcess): boolean;
}

export const dataPlaceOf = (paths: ServicePaths): HostDataPlace => ({
  mountTable: hostMountTable,
  isRunning({ incarnation, slot }) {
    const start = readUnitStart(eventsOf(paths, slot));
    return start?.incarnation === incarnation && start.exit === null;
  },
});

/** Never throws. */
export function readMountTables({ state }: ServicePaths, pids: number[]): MountTables {
  const read = (file: string): string => orElse(() => readFileSync(file, 'utf8'), '');
  const processes = pids.map((pid) => read(`/proc/${pid}/mountinfo`));
  return { state, host: read(hostMountTable), processes, fstab: read('/etc/fstab') };
}
