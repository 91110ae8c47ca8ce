/** The private directory in which an installed host keeps a service's replaced data and its local copies. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ClusterError } from '../../errors.ts';
import { localCopiesIn } from '../../services/snapshots/local-copies.ts';
import { requireNoMount } from '../../services/volumes.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';

/** The state directories may have a disk of their own. */
export const storeOf = ({ name, state }: ServicePaths): string => join(state, '..', '.snapshots', name);

/** The request queue cannot write there, so a unit deletes them. It has the time limit. Throws ClusterError. */
export async function removeLocalCopies(paths: ServicePaths): Promise<void> {
  const dir = localCopiesIn(storeOf(paths));
  if (!existsSync(dir)) return;
  requireNoMount(dir);
  const unit = `claudecluster-remove-copies@${paths.name}.service`;
  try {
    await promisify(execFile)('systemctl', ['start', unit]);
  } catch (cause) {
    const next = `see journalctl -u ${unit}, or pass --keep-data`;
    throw new ClusterError('disk', `cannot delete the local copies of ${paths.name}`, { seen: dir, next }, cause);
  }
}
