/** `host-disks.js` runs as root, and answers the daemon's requests about directories that it cannot enter. */
import { ClusterError } from '../../errors.ts';
import { readMounts, readSpace, sharingCalls } from '../../services/disks/file-systems.ts';
import { dropBuildCache } from '../../services/disks/layout.ts';
import { measureDisks } from '../../services/disks/measure.ts';
import { installedLayout } from '../../systemd/disk-layout.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { serveOnDemand } from '../../systemd/on-demand.ts';
import { rootClock } from '../../systemd/program-ports.ts';

const layout = installedLayout(hostPaths());
const spaceOf = sharingCalls(readSpace);

serveOnDemand(async (request) => {
  const { verb, of, ...unknown } = Object(request) as Record<string, unknown>;
  const invalid = new ClusterError('usage', 'invalid request about disks');
  if (typeof of !== 'string' || Object.keys(unknown).length > 0) throw invalid;
  if (verb === 'measure') return { disks: await measureDisks(layout, rootClock, spaceOf) };
  // A running build has moved its cache away (../service/builds.ts).
  if (verb === 'drop-cache') return dropBuildCache(layout, of);
  if (verb === 'space' && readMounts(layout.mountTable).some(({ path }) => path === of)) return spaceOf(of);
  throw invalid;
});
