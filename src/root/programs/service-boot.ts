/** `service-boot.js` runs as root at a boot, in place of the services' first guards. Exit codes: 0 success, 1 failure. */

import { namesIn } from '../../base/files.ts';
import { isServiceName } from '../../base/service-names.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { createRootLog, exitWith, rootClock } from '../../systemd/program-ports.ts';
import { servicesOf } from '../../systemd/service-paths.ts';
import { systemctl } from '../../systemd/systemctl.ts';
import { startAtBoot } from '../service/boot-guard.ts';

const host = hostPaths();
const log = createRootLog(host.nodeConfig, rootClock.wallIso);

async function main(): Promise<number> {
  // Drop root's supplementary groups, so that they do not apply while acting as the daemon's user.
  process.setgroups?.([]);
  await startAtBoot(host, namesIn(servicesOf(host.base)).filter(isServiceName), systemctl, log);
  return 0;
}

exitWith(main(), (thrown) => log(`the boot's guard failed; each service starts with its own: ${String(thrown)}`));
