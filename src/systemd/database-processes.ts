/** What any user can tell from the processes of a service's databases. No function throws. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { startWallMs } from '../base/boot.ts';
import { namesIn, orElse, readOrEmpty } from '../base/files.ts';
import { overdueMs } from '../guard/service/data/database-restart.ts';
import { specOf } from '../guard/service/files.ts';
import { readInstalled } from '../guard/trial/trial-view.ts';
import { type Engine, postgres, unitOf } from '../services/databases.ts';
import type { HostPaths } from './host-paths.ts';
import { servicePaths } from './service-paths.ts';
import { processesOf } from './unit-processes.ts';

const postgresHomes = '/usr/lib/postgresql';

/** systemd puts the instances of a template into this slice. Its counters outlast a restart of their units. */
export const sliceOf = ({ kind }: Engine): string => `system.slice/system-claudecluster\\x2d${kind}.slice`;

export const databaseProcesses = (engine: Engine, service: string): number[] =>
  processesOf(`${sliceOf(engine)}/${unitOf(engine, service)}.service`).map(Number);

/**
 * Whether a package has just replaced the running PostgreSQL of this service, or of one that it uses. Queries can fail
 * from that moment, long before dpkg runs our trigger. It ends when the restart is overdue, so that `watch` resumes.
 */
export function usesReplacedServer(host: HostPaths, service: string): boolean {
  return namesIn(postgresHomes).some((major) => {
    const server = join(postgresHomes, major, 'bin/postgres');
    // dpkg keeps the time of modification that a file has in its package.
    const replacedMs = orElse(() => statSync(server).ctimeMs, 0);
    if (Math.abs(Date.now() - replacedMs) >= overdueMs) return false;
    return withUsed(host, service)
      .flatMap((name) => databaseProcesses(postgres, name))
      .some((pid) => readOrEmpty(`/proc/${pid}/cmdline`)?.startsWith(server) && startWallMs(pid) < replacedMs);
  });
}

function withUsed(host: HostPaths, service: string): string[] {
  const found = new Set([service]);
  // The iterator of a set also visits what the loop adds.
  for (const name of found) {
    const { base } = servicePaths(host, name);
    const release = orElse(() => readInstalled(base), null);
    const spec = release === null ? null : specOf(base, release);
    for (const used of Object.values(spec?.uses ?? {})) found.add(used);
  }
  return [...found];
}
