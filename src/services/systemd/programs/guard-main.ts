/** `service-guard.js NAME` runs as root before each start of a service. It hashes nothing, and loads no library. */
import { ClusterError } from '../../../errors.ts';
import { hostPaths } from '../../../host/managers/systemd/host-paths.ts';
import { createRootLog, rootClock } from '../../../host/managers/systemd/root-ports.ts';
import { servicePaths } from '../paths.ts';
import { createSystemdGuard, prepareStart } from '../unit.ts';

const host = hostPaths();
const log = createRootLog(host.nodeConfig, rootClock.wallIso);
const tooSlow = (): Promise<never> =>
  Promise.reject(new ClusterError('internal', 'a start must not wait for work on releases'));

async function main(name = ''): Promise<void> {
  // Drop root's supplementary groups, so that they do not apply while acting as the daemon's user.
  process.setgroups?.([]);
  const releases = { verify: tooSlow, import: tooSlow, prune: tooSlow, removeAll: tooSlow };
  await prepareStart(createSystemdGuard(host, servicePaths(host, name), releases), log);
}

main(process.argv[2]).catch((thrown: unknown) => {
  log(`the guard failed, and the service starts anyway: ${String(thrown)}`);
  process.exitCode = 1;
});
