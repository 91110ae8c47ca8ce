/** The tasks of a restore that read the repository: 'describe' for its plan, and 'fetch'. */
import { isCount, isRecord } from '../../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { HostMajors, SnapshotOrder, TaskResults } from '../../ports/snapshots.ts';
import { storedBytes } from '../../release/hard-links.ts';
import { restoredDumps } from '../../services/databases.ts';
import { debianMajors, majorIn } from '../../services/postgres-major.ts';
import { putAside, rehearseSwap, requireVolumesStay } from './aside.ts';
import { download, replay, spaceFor } from './download.ts';
import { importRelease, listOf } from './import-release.ts';
import { noteUnrestoredFiles } from './linked-files.ts';
import { writeMark } from './marks.ts';
import { restoreSecrets } from './meta.ts';
import { newestSecretFiles } from './newest-secrets.ts';
import { read, repositoryOf } from './repository.ts';
import { type Conductor, checked, notesOf, partOf, step, workDir } from './step.ts';

/** Returns the host's major versions of PostgreSQL. If Debian's include `wanted`, it omits any others. Throws ClusterError. */
export async function readPostgresMajors(run: Conductor, ...wanted: number[]): Promise<number[]> {
  // The usual case needs no sandbox, whose start would slow every plan.
  const ofDebian = debianMajors();
  if (wanted.every((major) => ofDebian.includes(major))) return ofDebian;
  const { postgres } = checked('programs', (await step(run, 'programs', {}, {})).installed, isRecord);
  return checked('programs', postgres, Array.isArray)
    .map((one) => one?.major)
    .filter(isCount)
    .slice(0, 20);
}

async function describeMajors(run: Conductor, saved: number, asked = saved): Promise<HostMajors> {
  const currentMajor = majorIn(run.state);
  const postgresMajors = await readPostgresMajors(run, saved, asked, currentMajor ?? saved);
  return { postgresMajors, ...(currentMajor && { currentMajor }) };
}

export async function describe(
  run: Conductor,
  task: SnapshotOrder & { does: 'describe' },
): Promise<TaskResults['describe']> {
  const { snapshot, sources } = task;
  // Every round lists the SQLite files, which is enough for a plan. So it calls restic no more often than a snapshot's.
  const sqlite = sources?.sqlite && { sqlite: { ...sources.sqlite, id: snapshot } };
  const wanted = sources ? { snapshot, sources: { ...sources, ...sqlite } } : { snapshot };
  const found = await read(run, repositoryOf(run, task), wanted, ['release.list']);
  const { postgres } = found.contents.dumps;
  const majors = postgres && (await describeMajors(run, postgres.major, task.postgresMajor));
  return { contents: found.contents, ...(await spaceFor(run, found)), ...majors };
}

export async function fetch(run: Conductor, task: SnapshotOrder & { does: 'fetch' }): Promise<TaskResults['fetch']> {
  const repository = repositoryOf(run, task);
  await rehearseSwap(run, workDir(run, 'rehearsal'));
  const found = await read(run, repository, task, [
    'release.list',
    ...(task.secrets ? (['secrets.json', 'environment', 'certificates.json'] as const) : []),
  ]);
  const newest = await newestSecretFiles(run, repository, found, task.secretsFrom);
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
  const majors = { asked: task.postgresMajor, current: majorIn(run.state) };
  const order = { service: run.service, dumps, majors, ...(task.skipFailed && { skipFailed: true }) };
  const notes = await replay(run, found, copy, 'dump', task.skipFailed);
  notes.push(...notesOf(run, await step(run, 'unpack', order, { copy })));
  const state = partOf(run, copy, 'state');
  await requireVolumesStay(run, state);
  notes.unshift(...(await noteUnrestoredFiles(run, state, release?.spec)));
  await run.handOver?.(state);
  run.signal.throwIfAborted();
  const restored = task.secrets
    ? restoreSecrets(run, newest.files, task.without, newest.contents.logins)
    : { secrets: [], certificates: [], notes: [] };
  await putAside(run, run.id, state, run.work);
  return { ...restored, ...damage, notes: [...notes, ...restored.notes] };
}
