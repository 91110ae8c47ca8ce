/** The steps of each task. */

import { isBuildHash } from '../../base/build-hash.ts';
import { orElse } from '../../base/files.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type {
  SnapshotContents,
  SnapshotInfo,
  SnapshotOrder,
  SnapshotTask,
  TaskResults,
} from '../../ports/snapshots.ts';
import { storedBytes } from '../../release/hard-links.ts';
import { imageSettingsOf, withImageSettings } from '../../release/image-settings.ts';
import { readServiceVersion, readSpec, readStoredSpec } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { compareRelease, loadList } from '../../release/stored-list.ts';
import { deleteTrees } from '../../release/trash.ts';
import { findDataFault, remedyOfReplaced } from '../../services/data-faults.ts';
import { accessesOf, stopDatabases, withPasswords } from '../../services/database-access.ts';
import { dumpedEngines, enginesIn, enginesOf, restoredDumps } from '../../services/databases.ts';
import { recordRepository } from '../../services/disks/layout.ts';
import { readEnvFile } from '../../services/env-file.ts';
import { serviceEnvironment } from '../../services/environment.ts';
import { knownDataFile, readKnownData } from '../../services/known-data.ts';
import { planNetwork } from '../../services/network.ts';
import { coverageOfSnapshot } from '../../services/snapshots/coverage.ts';
import { isDumps, isRepositoryIdentity, isSnapshotInfo, listedSnapshotsMax } from '../../services/snapshots/format.ts';
import { openRepositoryKeys } from '../../services/snapshots/open-keys.ts';
import type { MetaFile, Steps } from '../../services/snapshots/steps.ts';
import { specOfProcess } from '../../services/spec.ts';
import { copyOf } from '../../services/writable.ts';
import { roundsTasks } from '../rounds/tasks.ts';
import { requireData, runningWeb } from '../service/data/missing-data.ts';
import { readStartMounts } from '../service/data/start-mounts.ts';
import { forgetUnstarted, recordUnstarted, releaseOfData } from '../service/data/unstarted.ts';
import { openByPurpose } from '../service/start/registry-logins.ts';
import { createState, discardAside, putAside, rehearseSwap, requireVolumesStay, swap } from './aside.ts';
import { accessOnly, accessToCopy, environmentOnCopy, networkOnCopy, rehearse } from './copy.ts';
import { excludedPaths } from './excluded.ts';
import { checkRelease, importRelease, listOf } from './import-release.ts';
import { keepKnownData, takeKnownData } from './known-aside.ts';
import { noteUnrestoredFiles, requireNoLinkedFiles } from './linked-files.ts';
import { deleteExpiredCopies, localTasks } from './local-tasks.ts';
import { readMark, writeMark } from './marks.ts';
import { contentsOf, type MetaFiles, restoreSecrets, secretsOf, variablesOf, writeMeta } from './meta.ts';
import { moveTasks } from './move-tasks.ts';
import type { ConductorDeps } from './ports.ts';
import { type Conductor, checked, isTexts, notesOf, partOf, spareBytesOf, step, withOutput, workDir } from './step.ts';

type Does = SnapshotTask['does'];
type Task<One extends Does> = SnapshotTask & { does: One };
type Repository = Steps['list']['order'];

interface Found {
  snapshot: SnapshotInfo;
  contents: SnapshotContents;
  files: MetaFiles;
}

function repositoryOf(run: Conductor, order: SnapshotOrder): Repository {
  const service = order.of ?? run.service;
  const { keys } = openRepositoryKeys({ ...run, service }, order.keys);
  run.hide([keys.password, keys.s3?.secretAccessKey ?? '']);
  return { keys, service };
}

async function list(run: Conductor, repository: Repository): Promise<TaskResults['list']> {
  const { snapshots, identity } = await step(run, 'list', repository, {});
  return {
    snapshots: checked('list', snapshots, Array.isArray).filter(isSnapshotInfo).slice(0, listedSnapshotsMax),
    ...(isRepositoryIdentity(identity) && { identity }),
  };
}

async function read(run: Conductor, repository: Repository, snapshot: string, more: MetaFile[]): Promise<Found> {
  const result = await step(run, 'read', { ...repository, snapshot, files: ['instance.json', ...more] }, {});
  const encoded = Object.entries(checked('read', result.files, isRecord));
  const files = Object.fromEntries(encoded.map(([name, text]) => [name, Buffer.from(String(text), 'base64')]));
  return {
    snapshot: { ...checked('read', result.snapshot, isSnapshotInfo), id: snapshot },
    files,
    contents: contentsOf(run, files, repository.service),
  };
}

/** restic counts each hard link in full, but restores it as a link. A damaged list must not keep the data from a restore. */
function repeatedBytes(run: Conductor, { files, contents: { release } }: Found): number {
  const listed = release && orElse(() => listOf(run, files, release.version.buildHash), null);
  return listed === null ? 0 : listed.totalBytes - storedBytes(listed);
}

/** A database is loaded beside its dump. */
async function spaceFor(run: Conductor, found: Found): Promise<{ neededBytes: number; spareBytes: number }> {
  const copyBytes = Math.max(0, found.snapshot.bytes - repeatedBytes(run, found));
  return { neededBytes: copyBytes + (found.contents.dumps.postgres?.bytes ?? 0), spareBytes: await spareBytesOf(run) };
}

async function download(run: Conductor, repository: Repository, found: Found, moreBytes = 0): Promise<string> {
  const { neededBytes, spareBytes } = await spaceFor(run, found);
  if (neededBytes + moreBytes > spareBytes) {
    const [needed, spare] = [Math.ceil((neededBytes + moreBytes) / 1e6), Math.floor(spareBytes / 1e6)];
    throw lackOfSpace(run, `a copy of the snapshot needs ${needed} MB, and ${spare} MB are free above the reserve`);
  }
  const copy = workDir(run, 'copy');
  await step(run, 'download', { ...repository, snapshot: found.snapshot.id }, { copy });
  return copy;
}

export function lackOfSpace({ service }: ConductorDeps, seen: string): ClusterError {
  const next = `free up disk space on the host; \`claudecluster snapshots discard ${service}\` deletes the data that restores have replaced`;
  return new ClusterError('disk', 'not enough disk space', { seen, next });
}

/**
 * Throws ClusterError 'refused' if data is missing, or if the running service writes to another copy than the one that a
 * snapshot would read.
 */
function requireCurrentData(run: Conductor, release: string): void {
  requireData(run, release);
  const web = runningWeb(run);
  const tables = run.mountTables?.();
  if (web === null || !tables?.host) return;
  const atStart = readStartMounts(run, web.incarnation) ?? tables.host;
  const fault = findDataFault(tables, readKnownData(knownDataFile(run.base)), atStart);
  if (fault?.kind !== 'replaced') return;
  const seen = `${fault.path} was mounted, unmounted or renamed`;
  const next = remedyOfReplaced(run.service);
  throw new ClusterError('refused', `the data of ${run.service} was replaced while it runs`, { seen, next });
}

async function save(run: Conductor, task: Task<'save'>): Promise<TaskResults['save']> {
  const { base, service, state, envFile } = run;
  const { cluster, nodeId, reason, settings, platform } = task;
  const repository = repositoryOf(run, task);
  const at = run.clock.wallIso();
  const ofData = releaseOfData(base);
  const hash = task.final?.release ?? ofData.release;
  writeMark(run, run.id, { release: hash });
  const { secrets, logins } = openByPurpose(run, ofData.secrets);
  const variables = readEnvFile(envFile).values;
  // Short values of the file are settings, and masking them would garble the texts.
  run.hide([...Object.values(secrets), ...Object.values(variables).filter(({ length }) => length >= 8)]);
  const dir = releasePath(base, hash);
  const spec = readSpec(dir);
  const files = spec && (await loadList(base, hash));
  const image = imageSettingsOf(spec, dir);
  const virtualenv = files?.entries.some(({ path }) => /(^|\/)pyvenv\.cfg$/.test(path));
  const stored = readStoredSpec(dir);
  const release = stored && { version: readServiceVersion(dir), spec: stored, ...(virtualenv && { virtualenv }) };

  requireCurrentData(run, hash);
  createState(run);
  for (const { kind } of enginesIn(state)) await run.databases[kind].start();
  const access = accessesOf(run.databases);
  run.hide(Object.values(withPasswords({}, access)));
  const given = { port: null, secrets, access, host: run.variables };
  const env = spec && serviceEnvironment({ ...run, ...given, spec, release: hash, dir, image });
  const dumping = spec && { ...spec, snapshots: { ...spec.snapshots, exclude: excludedPaths(spec, image) } };
  const unsaved = await requireNoLinkedFiles(run, dumping ?? {}, reason);
  const dirs = { state, release: dir, dumps: workDir(run, 'dumps') };
  const unmounted = run.imports.copies === 'release' && { writable: copyOf(base, hash) };
  const network = spec === null ? undefined : planNetwork(spec, { keeper: run.keeper(), access });
  const order = { spec: dumping, env: env ?? run.variables, network, redis: access.redis, ...unmounted };
  const dumped = await step(run, 'dump', order, dirs);
  const dumps = checked('dump', dumped.dumps, isDumps);
  const leaveOut = checked('dump', dumped.leaveOut, isTexts);

  const saved = { ...secrets, ...logins };
  const names = { secrets: Object.keys(saved), variables: Object.keys(variables), logins: Object.keys(logins) };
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
    step(run, 'prune', { ...repository, keep: settings.keep, only }, {}),
  );
  await pruning.catch((thrown: unknown) =>
    notes.unshift(run.mask(`Old snapshots were not removed: ${asClusterError(thrown).message}`)),
  );
  return result;
}

async function test(run: Conductor, task: Task<'test'>): Promise<TaskResults['test']> {
  const { service, hostNetwork } = run;
  const repository = repositoryOf(run, task);
  const newest = (await list(run, repository)).snapshots.find(
    (one) => one.cluster === task.cluster && one.nodeId === task.nodeId,
  );
  if (newest === undefined)
    throw new ClusterError('not-found', `${service} has no snapshot from ${task.nodeId}`, {
      next: `claudecluster snapshots save ${service}`,
    });
  const found = await read(run, repository, newest.id, ['secrets.json', 'environment', 'release.list']);
  const {
    snapshot,
    files,
    contents: { release, dumps },
  } = found;
  const secrets = secretsOf(run, files);
  run.hide(Object.values(secrets));
  const own = Object.entries(secrets).filter(([name]) => !found.contents.logins?.includes(name));
  const copy = await download(run, repository, found);
  const [state, dir] = [partOf(run, copy, 'state'), partOf(run, copy, 'release')];
  if (release !== null) await checkRelease(run, dir, listOf(run, files, release.version.buildHash));
  const image = imageSettingsOf(release?.spec ?? null, dir);
  const spec = release && specOfProcess(image ? withImageSettings(release.spec, image) : release.spec);
  const present = dumpedEngines(dumps);
  const databases = accessOnly(accessToCopy(spec ? [spec] : []), [...present, ...enginesOf(spec)]);
  const given = { secrets: { ...variablesOf(files), ...Object.fromEntries(own) }, access: databases, present, image };
  const env = spec && environmentOnCopy(run, { ...given, spec, release: release.version.buildHash, dir, state });
  const { damage } = await step(run, 'unpack', { service, dumps }, { copy });
  if (damage !== undefined)
    throw new ClusterError('verify-failed', `in snapshot ${snapshot.id.slice(0, 8)}, ${damage}`, {
      next: 'repair or delete the file, or list it under `snapshots.exclude`; then save a new snapshot',
    });
  const names = { secrets: Object.keys(secrets), variables: Object.keys(variablesOf(files)) };
  const coverage = coverageOfSnapshot({ ...found.contents, ...names });
  if (spec === null || env === null) return { snapshot, coverage, started: false, why: 'the snapshot has no release' };
  const domains = found.contents.settings?.domains ?? [];
  const order = { spec, env, network: networkOnCopy(run, spec, databases), hostNetwork, domains, databases };
  const { started, why, output } = await step(run, 'start', order, { copy });
  return {
    snapshot,
    coverage,
    started: started === true,
    why: withOutput(run, run.mask(String(why ?? '')).slice(0, 700), output),
  };
}

async function fetch(run: Conductor, task: Task<'fetch'>): Promise<TaskResults['fetch']> {
  const repository = repositoryOf(run, task);
  await rehearseSwap(run, workDir(run, 'rehearsal'));
  const found = await read(run, repository, task.snapshot, [
    'release.list',
    ...(task.secrets ? (['secrets.json', 'environment', 'certificates.json'] as const) : []),
  ]);
  const { release } = found.contents;
  const dumps = restoredDumps(found.contents.dumps, task);
  const files = task.release && release !== null ? listOf(run, found.files, release.version.buildHash) : null;
  const copy = await download(run, repository, found, files === null ? 0 : 2 * storedBytes(files));
  const damage: Pick<TaskResults['fetch'], 'releaseDamage'> = {};
  if (files !== null) {
    run.onProgress({ step: 'importing the release' });
    writeMark(run, run.id, { release: files.hash });
    await importRelease(run, partOf(run, copy, 'release'), files, workDir(run, 'inbox')).catch((thrown: unknown) => {
      const { code, message } = asClusterError(thrown);
      if (code !== 'verify-failed') throw thrown;
      const next = `deploy ${release?.spec.version} again and repeat the restore, or choose another snapshot`;
      if (!task.secrets) throw new ClusterError(code, message, { next }, thrown);
      // A new service has nothing to lose, and its code can be deployed again.
      damage.releaseDamage = message;
    });
  }
  const order = { service: run.service, dumps, ...(task.skipFailed && { skipFailed: true }) };
  const notes = notesOf(run, await step(run, 'unpack', order, { copy }));
  const state = partOf(run, copy, 'state');
  await requireVolumesStay(run, state);
  notes.unshift(...(await noteUnrestoredFiles(run, state, release?.spec)));
  await run.handOver?.(state);
  run.signal.throwIfAborted();
  const restored = task.secrets
    ? restoreSecrets(run, found.files, task.without, found.contents.logins)
    : { secrets: [], certificates: [], notes: [] };
  await putAside(run, run.id, state, run.work);
  return { ...restored, ...damage, notes: [...notes, ...restored.notes] };
}

const tasks: { [One in Does]: (run: Conductor, task: Task<One>) => Promise<TaskResults[One]> } = {
  save,
  test,
  fetch,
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
  async list(run, { prefix, after, identify, ...task }) {
    const filter = { ...(prefix && { prefix }), ...(after && { after }), ...(identify && { identify }) };
    return list(run, { ...repositoryOf(run, task), ...filter });
  },
  async describe(run, task) {
    const found = await read(run, repositoryOf(run, task), task.snapshot, ['release.list']);
    return { contents: found.contents, ...(await spaceFor(run, found)) };
  },
  async swap(run, task) {
    run.onProgress({ step: 'swapping' });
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
