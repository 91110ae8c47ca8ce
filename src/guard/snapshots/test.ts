/** The task 'test': the databases of this host's last round, and its newest snapshot. */
import { asClusterError, ClusterError } from '../../errors.ts';
import type { FoundMoment } from '../../ports/moments.ts';
import type { Dumps, SnapshotInfo, SnapshotOrder, TestResult } from '../../ports/snapshots.ts';
import { deleteTrees } from '../../release/trash.ts';
import { readRoundsState } from '../../services/rounds/state-file.ts';
import { coverageOfSnapshot } from '../../services/snapshots/coverage.ts';
import { hostOf } from '../../services/snapshots/retention.ts';
import { download, replay } from './download.ts';
import { secretsOf, variablesOf } from './meta.ts';
import { list, type Repository, read, repositoryOf } from './repository.ts';
import { filesToRun, prepareRelease } from './saved-release.ts';
import { type Conductor, step, withOutput } from './step.ts';

async function unpackIntact(run: Conductor, copy: string, dumps: Dumps, where: string): Promise<void> {
  const { damage } = await step(run, 'unpack', { service: run.service, dumps }, { copy });
  if (damage === undefined) return;
  throw new ClusterError('verify-failed', `in ${where}, ${damage}`, {
    next: 'repair or delete the file, or list it under `snapshots.exclude`; then save a new snapshot',
  });
}

async function testSnapshot(run: Conductor, repository: Repository, snapshot: SnapshotInfo): Promise<TestResult> {
  const found = await read(run, repository, { snapshot: snapshot.id }, filesToRun);
  const { files, contents } = found;
  const names = { secrets: Object.keys(secretsOf(run, files)), variables: Object.keys(variablesOf(files)) };
  const coverage = coverageOfSnapshot({ ...contents, ...names });
  const copy = await download(run, repository, found);
  const web = await prepareRelease(run, found, copy, 'web');
  await unpackIntact(run, copy, contents.dumps, `snapshot ${snapshot.id.slice(0, 8)}`);
  if (web === null) return { snapshot, coverage, started: false, why: 'the snapshot has no release' };
  const domains = contents.settings?.domains ?? [];
  const { started, why, output } = await step(run, 'start', { ...web, domains }, { copy });
  return {
    snapshot,
    coverage,
    started: started === true,
    why: withOutput(run, run.mask(String(why ?? '')).slice(0, 700), output),
  };
}

/** The test of the snapshot shows that a dump loads, so the replay ends with its dump, which reads every row. */
async function testRounds(run: Conductor, repository: Repository, moment: FoundMoment): Promise<void> {
  const { release: _release, files: _files, ...sources } = moment.sources;
  const found = await read(run, repository, { snapshot: moment.snapshot.id, sources }, []);
  const copy = await download(run, repository, found);
  await replay(run, found, copy, 'dump').catch((thrown: unknown) => {
    const { code, message, detail } = asClusterError(thrown);
    if (code !== 'verify-failed') throw thrown;
    const setup = `claudecluster snapshots setup ${run.service} --every`;
    const next = `check the repository with \`restic check --read-data\`. The host takes a new base daily. For one now, run \`${setup} off\`, and a minute later \`${setup} 1m\``;
    throw new ClusterError(code, `in the last round, ${message}`, { ...detail, next }, thrown);
  });
  const { postgres: _replayed, ...others } = found.contents.dumps;
  if (sources.sqlite || sources.redis) await unpackIntact(run, copy, others, 'the last round');
}

export async function test(run: Conductor, task: SnapshotOrder & { does: 'test' }): Promise<TestResult> {
  const { service } = run;
  const repository = repositoryOf(run, task);
  const ofRounds = readRoundsState(run.base) !== null && { moment: { when: { kind: 'latest' as const } } };
  const { snapshots, moments } = await list(run, { ...task, does: 'list', ...ofRounds });
  const newest = snapshots.find((one) => hostOf(one) === hostOf(task));
  if (newest === undefined)
    throw new ClusterError('not-found', `${service} has no snapshot from ${task.nodeId}`, {
      next: `claudecluster snapshots save ${service}`,
    });
  const moment = moments?.histories.find((one) => hostOf(one) === hostOf(task))?.moment;
  const { postgres, sqlite, redis } = moment?.sources ?? {};
  if (moment === undefined || !(postgres || sqlite || redis)) return testSnapshot(run, repository, newest);
  // The rounds come first, because thinning may delete them during a long test of the snapshot.
  await testRounds(run, repository, moment);
  await deleteTrees([run.work]);
  return { ...(await testSnapshot(run, repository, newest)), roundsUntil: moment.sources.at };
}
