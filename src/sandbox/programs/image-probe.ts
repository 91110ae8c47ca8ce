/**
 * `image-probe.js [network]` enters an empty image in its unit. Exit code 1: it cannot, and standard output has the reason.
 * After a pass, that output says whether TCP has bypassed pasta.
 */
import { bypassWorks, packagedKeeper } from '../../services/network.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { probeImage } from '../image/probe.ts';

const keeper = process.argv[2] === 'network' ? packagedKeeper(hostPaths().package) : undefined;

void probeImage(process.env.RUNTIME_DIRECTORY ?? '/tmp', keeper).then(({ reason, hasBypass }) => {
  process.stdout.write(hasBypass ? bypassWorks : reason);
  process.exitCode = reason === '' ? 0 : 1;
});
