/** Measures the memory of the services on an installed host. It needs neither root nor the memory controller of cgroups. */

import { usageOf } from '../../services/process-tracking.ts';
import { replicaUnit, serviceUnit } from '../../systemd/service-paths.ts';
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
