/** Measures the memory of the services on an installed host. It needs neither root nor the memory controller of cgroups. */

import { readOrEmpty } from '../../base/files.ts';
import { slots, webProcess } from '../../ports/services.ts';
import { engines } from '../../services/databases.ts';
import { countMemoryKills, sharedUsageBytes, usageOf } from '../../services/process-tracking.ts';
import type { MemoryUse } from '../../services/service-host.ts';
import { databaseProcesses } from '../../systemd/database-processes.ts';
import { replicaUnit, servicesSlice, serviceUnit } from '../../systemd/service-paths.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';
import { processesOf } from '../../systemd/unit-processes.ts';

/** @param adopted the service of each adopted unit */
export async function measureUnits(systemctl: Systemctl, adopted: Map<string, string>): Promise<Map<string, number>> {
  const units = [serviceUnit('*'), replicaUnit('*', '*'), ...adopted.keys()];
  const shown = await systemctl(['show', '--property=Id,ControlGroup', '--', ...units]);
  const bytes = new Map<string, number>();
  for (const block of shown.split('\n\n')) {
    const [unit = '', group = ''] = [/^Id=(.*)/m, /^ControlGroup=(.*)/m].map((field) => field.exec(block)?.[1]);
    const service = adopted.get(unit) ?? /^claudecluster-.*@(.+)\.service$/.exec(unit)?.[1];
    const { usedBytes } = usageOf(processesOf(group).map((pid) => ({ pid: Number(pid) })));
    if (service !== undefined) bytes.set(service, (bytes.get(service) ?? 0) + usedBytes);
  }
  return bytes;
}

/** See `ServiceHost.memoryUse`. A unit that an operator has moved to another slice counts as 0. */
export function sampleMemory(service: string, replicas: string[]): MemoryUse {
  const bytesOf = (unit: string): number =>
    usageOf(processesOf(`system.slice/${servicesSlice}/${unit}`).map((pid) => ({ pid: Number(pid) }))).usedBytes;
  const bytes = new Map([[webProcess as string, bytesOf(serviceUnit(service))]]);
  for (const name of [...slots, ...replicas]) bytes.set(name, bytesOf(replicaUnit(service, name)));
  for (const engine of engines) bytes.set(engine.kind, sharedUsageBytes(databaseProcesses(engine, service)));
  const info = readOrEmpty('/proc/meminfo') ?? '';
  const freeSwapBytes = 1024 * Number(/^SwapFree:\s*(\d+)/m.exec(info)?.[1] ?? 0);
  const freeBytes = 1024 * Number(/^MemAvailable:\s*(\d+)/m.exec(info)?.[1] ?? Number.POSITIVE_INFINITY);
  return { bytes, availableBytes: freeBytes + freeSwapBytes, freeSwapBytes, kills: countMemoryKills() };
}
