/** The frame of the programs that run before a start. They hash nothing, and load no library. */
import { hostPaths } from '../../../host/managers/systemd/host-paths.ts';
import { createRootLog, type RootLog, rootClock } from '../../../host/managers/systemd/root-ports.ts';
import { servicePaths } from '../paths.ts';
import { createSystemdGuard, noReleaseWork, type SystemdGuard } from '../unit.ts';

/** The first argument of the process names the service. A failure sets exit code 1. */
export function runBeforeStart(prepare: (guard: SystemdGuard, log: RootLog) => Promise<void>): void {
  const host = hostPaths();
  const log = createRootLog(host.nodeConfig, rootClock.wallIso);
  const main = async (name = ''): Promise<void> => {
    // Drop root's supplementary groups, so that they do not apply while acting as the daemon's user.
    process.setgroups?.([]);
    await prepare(createSystemdGuard(host, servicePaths(host, name), noReleaseWork), log);
  };
  main(process.argv[2]).catch((thrown: unknown) => {
    log(`the guard failed, and the service starts anyway: ${String(thrown)}`);
    process.exitCode = 1;
  });
}
