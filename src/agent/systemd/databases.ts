/** What the daemon sees of the databases on an installed host. It reads files only, with any package. */
import { existsSync } from 'node:fs';
import { orElse } from '../../base/files.ts';
import { summariseDatabase } from '../../guard/service/data/database-record.ts';
import type { Engine } from '../../services/databases.ts';
import { countMemoryKills } from '../../services/process-tracking.ts';
import type { HostDatabases } from '../../services/service-host.ts';
import { databaseProcesses, sliceOf } from '../../systemd/database-processes.ts';
import { readHostPackage } from '../../systemd/host-package.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { servicePaths } from '../../systemd/service-paths.ts';

/** An older package holds no port, even if a newer one has left its record. */
const portContract = 5;
const baselineContract = 6;

/** Hosts with cgroup v1 lack it, and so do some containers. */
export const hasMemoryController = (): boolean => existsSync('/sys/fs/cgroup/system.slice/memory.events');

export function createHostDatabases(engine: Engine, host: HostPaths, bootId: string): HostDatabases {
  const slice = sliceOf(engine);
  const countsByGroup = hasMemoryController();
  const contract = (): number => orElse(() => readHostPackage(host.package), null)?.contract ?? 0;
  return {
    takesBaselines: () => contract() >= baselineContract,
    port: (name) =>
      contract() < portContract
        ? undefined
        : summariseDatabase({ ...servicePaths(host, name), bootId })[`${engine.field}Port`],
    marks: (name) => `${host.run}-${engine.kind}/${name}`,
    processes: (name) => databaseProcesses(engine, name),
    memoryKills: () => countMemoryKills(countsByGroup ? `/sys/fs/cgroup/${slice}/memory.events` : undefined),
  };
}
