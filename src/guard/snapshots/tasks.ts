/** The steps of each task. */

import { isBuildHash } from '../../base/build-hash.ts';
import { asClusterError } from '../../errors.ts';
import type { SnapshotTask, TaskResults } from '../../ports/snapshots.ts';
import { compareRelease, loadList } from '../../release/stored-list.ts';
import { deleteTrees } from '../../release/trash.ts';
import { accessesOf, stopDatabases, withPasswords } from '../../services/database-access.ts';
import { enginesIn } from '../../services/databases.ts';
import { recordRepository } from '../../services/disks/layout.ts';
import { serviceEnvironment } from '../../services/environment.ts';
import { planNetwork } from '../../services/network.ts';
import { isDumps, isSnapshotInfo } from '../../services/snapshots/format.ts';
import { copyOf } from '../../services/writable.ts';
import { pauseRounds } from '../rounds/pause.ts';
import { dropLeftoverSlot, roundsTasks, thinningOf } from '../rounds/tasks.ts';
import { forgetUnstarted, recordUnstarted, releaseOfData } from '../service/data/unstarted.ts';
import { createState, discardAside, swap } from './aside.ts';
import { rehearse } from './copy.ts';
import { discardDatabase } from './discard-database.ts';
import { describe, fetch } from './fetch.ts';
import { keepKnownData, takeKnownData } from './known-aside.ts';
import { requireNoLinkedFiles } from './linked-files.ts';
import { deleteExpiredCopies, localTasks } from './local-tasks.ts';
import { readMark, writeMark } from './marks.ts';
import { writeMeta } from './meta.ts';
import { moveTasks } from './move-tasks.ts';
import { compareSecrets } from './newest-secrets.ts';
import { list, repositoryOf } from './repository.ts';
import { runAt } from './run-at.ts';
import { describeRelease, openSavedSecrets, readSavedRelease, requireCurrentData } from './saved-instance.ts';
import { type Conductor, checked, isTexts, notesOf, step, workDir } from './step.ts';
import { test } from './test.ts';

type Does = SnapshotTask['does'];
type Task<One extends Does> = SnapshotTask & { does: One };

async function save(run: Conductor, task: Task<'save'>): Promise<TaskResults['save']> {
  const { base, service, state } = run;
  const { cluster, nodeId, reason, settings, platform } = task;
  const repository = repositoryOf(run, task);
  const at = run.clock.wallIso();
  const ofData = releaseOfData(base);
  const hash = task.final?.release ?? ofData.release;
  writeMark(run, run.id, { release: hash });
  const { secrets, saved, names } = openSavedSecrets(run, ofData.secrets);
  const { dir, spec, image, dumping } = readSavedRelease(base, hash);
  const files = spec && (await loadList(base, hash));
  const release = describeRelease(dir, files);

  requireCurrentData(run, hash);
  createState(run);
  for (const { kind } of enginesIn(state)) await run.databases[kind].start();
  await dropLeftoverSlot(run, task.final !== undefined);
  const access = accessesOf(run.databases);
  run.hide(Object.values(withPasswords({}, access)));
  const given = { port: null, secrets, access, host: run.variables };
  const env = spec && serviceEnvironment({ ...run, ...given, spec, release: hash, dir, image });
  const unsaved = await requireNoLinkedFiles(run, dumping ?? {}, reason);
  const dirs = { state, release: dir, dumps: workDir(run, 'dumps') };
  const unmounted = run.imports.copies === 'release' && { writable: copyOf(base, hash) };
  const network = spec === null ? undefined : planNetwork(spec, { keeper: run.keeper(), access });
  const order = { spec: dumping, env: env ?? run.variables, network, redis: access.redis, ...unmounted };
  const dumped = await step(run, 'dump', order, dirs);
  const dumps = checked('dump', dumped.dumps, isDumps);
  const leaveOut = checked('dump', dumped.leaveOut, isTexts);

  const notes = writeMeta(run, { v: 1, service, release, platform, settings, ...names, dumps }, saved, files);
  const info = {
    at,
    cluster,
    nodeId,
    reason,
    version: spec?.version ?? '',
    ...(task.final && { final: true as const }),
  };
  // A dump can take long enough for a volume to fail.
  requireCurrentData(run, hash);
  const uploaded = await step(run, 'upload', { ...repository, info, leaveOut }, { ...dirs, meta: run.metaDir });
  const snapshot = checked('upload', uploaded.snapshot, isSnapshotInfo);
  recordRepository(run, repository.keys.repository);
  notes.push(...unsaved, ...notesOf(run, dumped), ...notesOf(run, uploaded));
  await compareRelease(base, hash, 'with-layers').catch(() =>
    notes.unshift(`Release ${info.version} is damaged on this host and in the snapshot. Deploy it, and save again.`),
  );
  const { repositoryId } = uploaded;
  const result = { snapshot, notes, ...(isBuildHash(repositoryId) && { repositoryId }) };
  if (task.prune === 'none') return result;

  await deleteTrees([run.metaDir, dirs.dumps]);
  const only = task.prune === 'own' ? { cluster, nodeId } : null;
  // The snapshot is complete, whatever happens to the old ones.
  const pruning = deleteExpiredCopies(run, settings.keep).then(() =>
    step(run, 'prune', { ...repository, keep: settings.keep, only, thinning: thinningOf(base, task) }, {}),
  );
  await pruning.catch((thrown: unknown) =>
    notes.unshift(run.mask(`Old snapshots were not removed: ${asClusterError(thrown).message}`)),
  );
  return result;
}

const tasks: { [One in Does]: (run: Conductor, task: Task<One>) => Promise<TaskResults[One]> } = {
  save,
  list,
  describe,
  test,
  fetch,
  'compare-secrets': compareSecrets,
  'run-at': runAt,
  'discard-database': discardDatabase,
  rehearse,
  ...moveTasks,
  ...localTasks,
  ...roundsTasks,
  async open(run, task) {
    const repository = repositoryOf(run, task);
    const { created } = await step(run, 'open', { ...repository, create: task.create }, {});
    if (task.create) recordRepository(run, repository.keys.repository);
    return { created: created === true };
  },
  async swap(run, task) {
    run.onProgress({ step: 'swapping' });
    using _paused = await pauseRounds(run);
    const path = await swap(run, task, {
      isDown: readMark(run, run.id)?.fields.isDown === true,
      async beforeExchange() {
        await stopDatabases(run.databases);
        run.signal.throwIfAborted();
        keepKnownData(run, task.aside);
      },
    });
    if (task.unstarted) recordUnstarted(run, task.unstarted);
    else forgetUnstarted(run);
    takeKnownData(run, task.aside);
    // Restored data has no slot, and a move must not wait.
    if (task.to === 'replaced') await dropLeftoverSlot(run);
    return { path };
  },
  async discard(run, { aside }) {
    discardAside(run, aside, run.work);
    return {};
  },
};

/** Throws ClusterError and errno errors. */
export const runTask = <One extends Does>(run: Conductor, task: Task<One>): Promise<TaskResults[One]> =>
  tasks[task.does as One](run, task);
