/** The hourly hash of one service on an installed host. It runs as root, in `claudecluster-verify@NAME.service`. */
import { createHostDisk, type RootLog, rootClock } from '../../host/managers/systemd/root-ports.ts';
import { verifyRelease } from '../../release/store.ts';
import { hashNeededReleases } from '../guard/verify.ts';

export async function verifyService(base: string, log: RootLog): Promise<void> {
  const releases = { hash: (release: string) => verifyRelease(base, release) };
  for (const line of await hashNeededReleases({ base, releases, clock: rootClock, disk: createHostDisk() })) log(line);
}
