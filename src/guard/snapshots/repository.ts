/** Reads what a repository has: its list, and the `meta/` of a snapshot or of a moment. */
import { dirname, join } from 'node:path';
import { isRecord } from '../../base/strict-fields.ts';
import type { MomentSources } from '../../ports/moments.ts';
import type { Dumps, SnapshotContents, SnapshotInfo, SnapshotOrder, TaskResults } from '../../ports/snapshots.ts';
import { isRound, listedRoundsMax } from '../../services/rounds/format.ts';
import { listMoments } from '../../services/rounds/histories.ts';
import { readRoundsState } from '../../services/rounds/state-file.ts';
import { isRepositoryIdentity, isSnapshotInfo, listedSnapshotsMax } from '../../services/snapshots/format.ts';
import { openRepositoryKeys } from '../../services/snapshots/open-keys.ts';
import type { MetaFile, Steps } from '../../services/snapshots/steps.ts';
import { contentsOf, type MetaFiles } from './meta.ts';
import { type Conductor, checked, step } from './step.ts';

export type Repository = Pick<Steps['list']['order'], 'keys' | 'service'>;

/** For a moment, `contents` and `files` describe its parts as if they were one snapshot. */
export type Found = { contents: SnapshotContents; files: MetaFiles } & (
  | { kind: 'snapshot'; snapshot: SnapshotInfo }
  | { kind: 'moment'; sources: MomentSources }
);

export function repositoryOf(run: Conductor, order: SnapshotOrder): Repository {
  const service = order.of ?? run.service;
  const { keys } = openRepositoryKeys({ ...run, service }, order.keys);
  run.hide([keys.password, keys.s3?.secretAccessKey ?? '']);
  return { keys, service };
}

export async function list(run: Conductor, task: SnapshotOrder & { does: 'list' }): Promise<TaskResults['list']> {
  const { prefix, after, identify, moment } = task;
  const repository = repositoryOf(run, task);
  const now = run.clock.wallIso();
  // A round that ends during the listing is missing in it, so the state must be the earlier one.
  const own = readRoundsState(join(dirname(run.base), repository.service))?.unchanged;
  const filter = { ...(prefix && { prefix }), ...(after && { after }), ...(identify && { identify }) };
  const result = await step(run, 'list', { ...repository, ...filter, ...(moment && { moment }) }, {});
  const snapshots = checked('list', result.snapshots, Array.isArray)
    .filter(isSnapshotInfo)
    .slice(0, listedSnapshotsMax);
  const listed = { snapshots, ...(isRepositoryIdentity(result.identity) && { identity: result.identity }) };
  if (moment === undefined || !Array.isArray(result.rounds)) return listed;
  const all = result.rounds.filter(isRound).sort((one, other) => Date.parse(other.at) - Date.parse(one.at));
  const rounds = all.slice(0, listedRoundsMax);
  const query = own && moment.unchanged ? { ...moment, unchanged: [own, ...moment.unchanged] } : moment;
  return { ...listed, moments: listMoments({ rounds, snapshots }, query, now) };
}

export const decoded = (files: object): MetaFiles =>
  Object.fromEntries(Object.entries(files).map(([name, text]) => [name, Buffer.from(String(text), 'base64')]));

/** `more` names the files that it needs besides `instance.json`. Throws ClusterError. */
export async function read(
  run: Conductor,
  repository: Repository,
  { snapshot, sources }: { snapshot: string; sources?: MomentSources },
  more: MetaFile[],
): Promise<Found> {
  if (sources !== undefined) return readMoment(run, repository, snapshot, sources, more);
  const result = await step(run, 'read', { ...repository, snapshot, files: ['instance.json', ...more] }, {});
  const files = decoded(checked('read', result.files, isRecord));
  return {
    kind: 'snapshot',
    snapshot: { ...checked('read', result.snapshot, isSnapshotInfo), id: snapshot },
    files,
    contents: contentsOf(run, files, repository.service),
  };
}

async function readMoment(
  run: Conductor,
  repository: Repository,
  ran: string,
  sources: MomentSources,
  more: MetaFile[],
): Promise<Found> {
  const { release, postgres, sqlite, redis } = sources;
  const dump = postgres?.kind === 'dump' ? postgres : undefined;
  const ids = [...new Set([ran, ...[release, sqlite, dump].flatMap((source) => source?.id ?? [])])];
  const wanted = ids.map((id) => {
    const files = more.filter((name) => id === (name === 'release.list' ? release?.id : ran));
    return { id, files: ['instance.json' as const, ...files] };
  });
  const { found } = await step(run, 'read-parts', { ...repository, wanted }, {});
  const all = checked('read-parts', found, Array.isArray);
  const filesOf = (id: string): MetaFiles => decoded(checked('read-parts', all[ids.indexOf(id)], isRecord));
  const contentsIn = (id: string): SnapshotContents => contentsOf(run, filesOf(id), repository.service);
  const dumped = dump && contentsIn(dump.id).dumps.postgres;
  const dumps: Dumps = {
    sqlite: sqlite ? contentsIn(sqlite.id).dumps.sqlite : [],
    ...(postgres?.kind === 'replay' && { postgres: { major: postgres.major, bytes: postgres.bytes } }),
    ...(dumped && { postgres: dumped }),
    // `sources.bytes` counts its size.
    ...(redis && { redis: { bytes: 0 } }),
  };
  return {
    kind: 'moment',
    sources,
    files: { ...(release && filesOf(release.id)), ...filesOf(ran) },
    contents: { ...contentsIn(ran), release: release ? contentsIn(release.id).release : null, dumps },
  };
}
