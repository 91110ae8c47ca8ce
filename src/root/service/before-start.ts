/** The frame of the programs that run before a start. They hash nothing, and load no library. */

import { isReplicaName } from '../../guard/service/replicas.ts';
import { engines } from '../../services/databases.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { createRootLog, type RootLog, rootClock } from '../../systemd/program-ports.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { createSystemdGuard, noReleaseWork, type SystemdGuard } from './unit.ts';

/** The first argument is SERVICE, SERVICE:REPLICA, SERVICE:database or SERVICE:redis. A failure sets exit code 1. */
export function runBeforeStart(prepare: (guard: SystemdGuard, log: RootLog, replica?: string) => Promise<void>): void {
  const host = hostPaths();
  const log = createRootLog(host.nodeConfig, rootClock.wallIso);
  const main = async (argument = ''): Promise<void> => {
    const [name = '', replica] = argument.split(':');
    if (replica !== undefined && !engines.some(({ field }) => field === replica) && !isReplicaName(replica))
      throw new Error('invalid name of a replica');
    // Drop root's supplementary groups, so that they do not apply while acting as the daemon's user.
    process.setgroups?.([]);
    await prepare(createSystemdGuard(host, servicePaths(host, name), noReleaseWork), log, replica);
  };
  main(process.argv[2]).catch((thrown: unknown) => {
    log(`the guard failed; a release with only web starts anyway: ${String(thrown)}`);
    process.exitCode = 1;
  });
}
