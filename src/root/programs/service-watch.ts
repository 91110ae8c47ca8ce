/** `service-watch.js NAME` runs as root, and watches the deadlines of a service's open trial. Exit code 1: it failed. */
import { keepHeapSmall } from '../../base/small-heap.ts';
import { watchTrial } from '../../guard/service/verdict/watch.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { createRootLog, exitWith, rootClock } from '../../systemd/program-ports.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { withAdoption } from '../adopted/guard.ts';
import { withReplicas } from '../service/replicas.ts';
import { createSystemdGuard, noReleaseWork, withBoundedRefresh } from '../service/unit.ts';
import { createVerifier } from '../service/verified-releases.ts';

const host = hostPaths();
const log = createRootLog(host.nodeConfig, rootClock.wallIso);

async function main(name = ''): Promise<number> {
  // Drop root's supplementary groups, so that they do not apply while acting as the daemon's user.
  process.setgroups?.([]);
  const paths = servicePaths(host, name);
  const guard = createSystemdGuard(host, paths, { ...noReleaseWork, ...createVerifier(paths.base) });
  await watchTrial(withBoundedRefresh(withAdoption(withReplicas(guard))), { log });
  return 0;
}

keepHeapSmall();
exitWith(main(process.argv[2]), (thrown) => log(`the deadline watcher failed: ${String(thrown)}`));
