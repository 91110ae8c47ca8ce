/** The host on which databases restart, and the services that a restart disturbs. */
import { type Disk, namesIn } from '../../base/files.ts';
import { isServiceName } from '../../base/service-names.ts';
import { specOf } from '../../guard/service/files.ts';
import type { InstanceFiles } from '../../guard/service/ports.ts';
import { readBeside } from '../../guard/service/slots/slots.ts';
import { readInstalled } from '../../guard/trial/trial-view.ts';
import type { Clock } from '../../ports/clock.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { servicePaths, servicesOf } from '../../systemd/service-paths.ts';
import type { Systemctl } from '../../systemd/systemctl.ts';

export interface RestartHost {
  /** The root directory. */
  root: string;
  bootId: string;
  clock: Pick<Clock, 'nowMs' | 'sleep'>;
  disk: Disk;
  systemctl: Systemctl;
  /** Whether the program can print its version, which needs all its libraries. Never rejects. */
  isRunnable(program: string): Promise<boolean>;
  log(line: string): void;
}

export const servicesOn = ({ root }: RestartHost): string[] =>
  namesIn(servicesOf(hostPaths(root).base)).filter(isServiceName);

export function filesOf({ root, bootId, disk }: RestartHost, service: string): InstanceFiles & { disk: Disk } {
  const { base, runDir } = servicePaths(hostPaths(root), service);
  return { base, runDir, bootId, disk };
}

/** Returns a function that lists a service and those on this host that use it, directly or not. */
export function readDependents(host: RestartHost): (service: string) => string[] {
  const all = servicesOn(host).map((name) => ({ name, targets: usedBy(filesOf(host, name)) }));
  return (service) => {
    const found = new Set([service]);
    // The iterator of a set also visits what the loop adds.
    for (const used of found) for (const { name, targets } of all) if (targets.includes(used)) found.add(name);
    return [...found];
  };
}

function usedBy(files: InstanceFiles): string[] {
  const releases = [readInstalled(files.base), readBeside(files)?.release];
  return releases.flatMap((release) => (release ? Object.values(specOf(files.base, release)?.uses ?? {}) : []));
}
