/** Deletes the files of a database that a removed service has left. */

import { lstatSync } from 'node:fs';
import { renameDurable } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { AsideOrder, TaskResults } from '../../ports/snapshots.ts';
import { deleteTrees } from '../../release/trash.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { byKind, type Engine, hasFiles, isKept, rootOf } from '../../services/databases.ts';
import { requireNoMount } from '../../services/volumes.ts';
import { lastJobFields } from '../service/requests/jobs.ts';
import { openTrial, readInstalled } from '../trial/trial-view.ts';
import type { Conductor } from './step.ts';

/**
 * The removal has deleted the base directory, so a release, a job or a restore there belongs to a service that exists.
 * The leader may not know it, as after a recovery of its store. The queue admits no new user while this task runs.
 */
function requireRemoved(run: Conductor, engine: Engine): void {
  const { base, service } = run;
  const hasRelease = (readInstalled(base) ?? emptyRelease) !== emptyRelease || openTrial(base) !== null;
  if (!hasRelease && !isKept(engine, base) && lastJobFields(run).release === undefined) return;
  throw new ClusterError('refused', `${service} is still or again deployed on this host, so its ${engine.noun} stays`, {
    next: 'if the host was offline during the removal, try again in a minute',
  });
}

/** Throws ClusterError and errno errors. */
export async function discardDatabase(
  run: Conductor,
  { kind }: AsideOrder & { does: 'discard-database' },
): Promise<TaskResults['discard-database']> {
  const engine = byKind((one) => one)[kind];
  const path = rootOf(engine, run.state);
  const gone = `${path}.gone`;
  requireRemoved(run, engine);
  for (const dir of [path, gone]) requireNoMount(dir);
  await run.databases[kind].stop();
  await deleteTrees([gone]);
  const isPresent = hasFiles(engine, run.state);
  // It loses its name first, so that no later deployment starts on a part of it.
  if (isPresent) renameDurable(path, gone, run.disk);
  await deleteTrees([gone]);
  if (lstatSync(gone, { throwIfNoEntry: false }) !== undefined)
    throw new ClusterError('disk', `cannot delete all files in ${gone}`, { next: 'check the disk, and try again' });
  return { path: isPresent ? path : null };
}
