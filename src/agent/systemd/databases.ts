/** What the daemon sees of the databases on an installed host. It reads files only. */
import { existsSync } from 'node:fs';
import { summariseDatabase } from '../../guard/service/data/database-record.ts';
import type { Engine } from '../../services/databases.ts';
import { countMemoryKills } from '../../services/process-tracking.ts';
import type { HostDatabases } from '../../services/service-host.ts';
import { databaseProcesses, sliceOf } from '../../systemd/database-processes.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { databaseRuntimeOf, servicePaths } from '../../systemd/service-paths.ts';

/** Hosts with cgroup v1 lack it, and so do some containers. */
export const hasMemoryController = (): boolean => existsSync('/sys/fs/cgroup/system.slice/memory.events');

export function createHostDatabases(engine: Engine, host: HostPaths, bootId: string): HostDatabases {
  const slice = sliceOf(engine);
  const countsByGroup = hasMemoryController();
  return {
    port: (name) => summariseDatabase({ ...servicePaths(host, name), bootId })[`${engine.field}Port`],
    marks: (name) => databaseRuntimeOf(host, engine.kind, name),
    processes: (name) => databaseProcesses(engine, name),
    memoryKills: () => countMemoryKills(countsByGroup ? `/sys/fs/cgroup/${slice}/memory.events` : undefined),
  };
}
