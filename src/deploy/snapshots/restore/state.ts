/**
 * The restores in a service's definition. Every deployment begins with a transaction on that key, so a restore and a
 * deployment never begin together. Pure.
 */
import { z } from 'zod';
import { type Refusal, refusal } from '../../../base/refusal.ts';
import { ClusterError } from '../../../errors.ts';
import type { MomentSources } from '../../../ports/moments.ts';
import type { Gate } from '../../../ports/proxy.ts';
import type { SecretsSource, ServiceSettings, SnapshotInfo } from '../../../ports/snapshots.ts';
import type { RepositoryAccess, RestoreView } from '../api.ts';
import { isMoving, isPaused, type Moves, refuseDuringMove } from '../move/state.ts';
import { secondOf } from './moment.ts';

/** One restore, or the undoing of one. */
export interface Restore extends Omit<RestoreView, 'progress' | 'isUndo' | 'replacedData'> {
  by: string;
  startedAt: string;
  /** In a later generation of the cluster, this record comes from a backup. */
  generation: number;
  /** The id of the fetch, and which of its two directories the service gets. */
  aside: string;
  to: 'restored' | 'replaced';
  /** The buildHashes of the releases for that data, and for the data that it replaces. */
  release: string | null;
  releaseBefore: string | null;
  wasStopped: boolean;
  /** These belong to `domains`. */
  redirects?: string[];
  routes?: Gate['routes'];
  access?: Gate['access'];
  publicPorts?: Gate['publicPorts'];
  /** The current attempt of the phase: how many came before, and the id of its task or of its deployment. */
  attempt: number;
  task: string;
  deployment: string | null;
  /** It has failed, and returns the service to its former state. */
  isReverting?: true;
  /** A user has cancelled its download. */
  isAborted?: true;
  /** The paths that the snapshot lacks. */
  excluded?: string[] | undefined;
  /** Workers and schedules wait on the data that it brings. */
  copied?: CopiedData | undefined;
  /** Absent at the end and in an undo. */
  source?: Source | undefined;
  /** In its place, if `snapshot` is a local copy. */
  localSource?: { skipFailed: boolean; postgresMajor?: number };
}

export interface Source {
  access: RepositoryAccess;
  /** For a moment. A leader of 0.9.0 ignores it, and then fails, because it finds no snapshot with a round's id. */
  sources?: MomentSources;
  /** Where the secrets come from instead of the snapshot, and when they were saved, ISO 8601. */
  secretsFrom?: SecretsSource;
  secretsAt?: string;
  withRelease: boolean;
  hasDatabase: boolean;
  hasRedis?: boolean;
  skipFailed?: true;
  postgresMajor?: number;
  /** Only for a new service. */
  settings?: ServiceSettings;
  /** The secrets and the variables of the environment file that such a service must not get. */
  withheld?: { secrets: string[]; variables: string[] };
  /** For an existing one: the secrets that it gets, the variables that it must not get, and the settings of snapshots. */
  adds?: { secrets: string[]; without: string[] };
  setsUp?: Pick<ServiceSettings, 'at' | 'keep' | 'rounds'>;
  /** What the repository had when the restore was planned. Not from 0.9.0. */
  known?: OtherClusters['known'];
}

/** The data of the service `of`, from its snapshot of that time, ISO 8601. No user has let workers start on it. */
export interface CopiedData {
  of: string;
  at: string;
}

/** Tells the new snapshots of other clusters from those that the user has accepted. Times are ISO 8601. */
export interface OtherClusters {
  /** When the restore began, or the user last resumed the service. */
  since: string;
  /** The time of each cluster's newest snapshot at that moment, by the cluster's id. */
  known: Record<string, string>;
  /** A new one that the leader has found after the resume. */
  saved?: SnapshotInfo;
}

/** A state directory that a restore has left on a host. `path` is null if it has no replaced data. */
export interface Aside {
  id: string;
  nodeId: string;
  path: string | null;
  /** Present until its restore is undone. The host then knows on which side the replaced data is. */
  undo?: { snapshot: SnapshotInfo; release: string | null } | undefined;
  /** The data that it has now. `id` and `at` are those of the restore or undo that put it there. Not from 0.6.0. */
  held?: { id: string; at: string; release: string | null } & Pick<Restore, 'excluded' | 'copied'>;
  /** Its deletion has begun. */
  isDiscarded?: true;
}

/** Otherwise it is an abandoned download, or the empty directory of a new service. */
export const hasReplacedData = ({ path, undo }: Aside): boolean => path !== null || undo !== undefined;

/** After `--no-start`: the host with the data, and the buildHash of the release that `run` and `start` use. */
export interface AwaitedStart {
  nodeId: string;
  release: string;
}

export interface Restores {
  latest: Restore;
  /** Oldest first. */
  asides: Aside[];
  /** No release has become healthy since the latest swap, whose data belongs to this one. */
  unstarted?: { release: string | null; awaitsStart?: AwaitedStart } | undefined;
  /** The service came from a snapshot. Until `resumedAt`, ISO 8601, its old server may be alive. */
  takesOver?: true;
  resumedAt?: string;
  /** A restore gave an existing service its repository. Until the user resumes, its old server may write there too. */
  pruning?: 'waits' | 'all';
  /** The time of the newest snapshot of this service whose data it has got, ISO 8601, or ''. Not from 0.6.0. */
  dataFrom?: string;
  /** With `takesOver` or `pruning`. Not from 0.9.0. */
  otherClusters?: OtherClusters;
  copied?: CopiedData | undefined;
  /** It stays after `copied`, because only another assignment lets a host start the workers. */
  hasHadCopy?: true;
}

/** Restores that this build cannot read must not make the service unreadable. */
export const storedRestoresSchema = z
  .looseObject({
    latest: z.looseObject({ id: z.string(), nodeId: z.string(), phase: z.string() }),
    asides: z.array(z.looseObject({ id: z.string(), nodeId: z.string() })),
  })
  .optional()
  .catch(undefined);

/** The part of a definition that matters here. */
type Restored = { name: string; restore?: Restores; move?: Moves } | null;

export const isRestoring = (definition: Restored): boolean =>
  ['fetching', 'stopping', 'swapping', 'starting'].includes(definition?.restore?.latest.phase ?? '');

/** Whether a restore or a move runs. Only its own deployments may begin meanwhile. */
export const isReplacingData = (definition: Restored): boolean => isRestoring(definition) || isMoving(definition);

/** Whether a restore or a move has stopped the service, or is about to, and will start it again. Its sites then hold requests. */
export function holdsRequests(definition: Restored): boolean {
  const latest = definition?.restore?.latest;
  if (latest === undefined || !isRestoring(definition)) return isPaused(definition);
  const { phase, wasStopped, noStart, release } = latest;
  return phase !== 'fetching' && !wasStopped && !noStart && release !== null;
}

export const awaitedStart = (definition: Restored): AwaitedStart | undefined =>
  definition?.restore?.unstarted?.awaitsStart;

/** After `--no-start`, a user's `start` is the start that the restore has left out. Returns the fields that say so. */
export function omittedStart(definition: Restored): { restore: string; release: string } | undefined {
  const awaited = awaitedStart(definition);
  if (awaited === undefined || definition?.restore === undefined || isRestoring(definition)) return undefined;
  return { restore: definition.restore.latest.id, release: awaited.release };
}

/** Whether workers, the application's schedules and pruning wait for the user. */
export const awaitsResume = (definition: Restored): boolean =>
  definition?.restore?.takesOver === true && definition.restore.resumedAt === undefined;

/** Whether workers and the application's schedules wait: for the old server, or because the data is another service's. */
export const workersWait = (definition: Restored): boolean =>
  awaitsResume(definition) || definition?.restore?.copied !== undefined;

/** Whether a host may have an assignment that keeps its workers from starting. */
export const mayHaveWaited = (definition: Restored): boolean =>
  (definition?.restore?.takesOver ?? definition?.restore?.hasHadCopy) === true;

export const pruningWaits = (definition: Restored): boolean =>
  awaitsResume(definition) || definition?.restore?.pruning === 'waits';

/** Whose snapshots the service may prune: none, those of each host by that host, or also those of former servers. */
export const pruningScope = (definition: Restored): 'none' | 'own' | 'all' =>
  pruningWaits(definition) ? 'none' : definition?.restore?.takesOver || definition?.restore?.pruning ? 'all' : 'own';

/** Returns the host that has the data of a service which came from a snapshot. */
export const restoredHostOf = (
  definition: (NonNullable<Restored> & { current: string | null }) | null,
): string | undefined =>
  (definition?.restore?.takesOver && !definition.move?.formerHosts.length) ||
  (definition?.restore?.unstarted && definition.current === null)
    ? definition.restore?.latest.nodeId
    : undefined;

/** The replaced data outlives a removal, until it is discarded. A later service of that name can return to it. */
export function keptAtRemoval(restore: Restores | undefined, keepsData: boolean): { restore?: Restores } {
  if (restore === undefined) return {};
  const { latest, asides, copied } = restore;
  if (copied && keepsData) return { restore: { latest, asides, copied, hasHadCopy: true } };
  return asides.some(hasReplacedData) ? { restore: { latest, asides } } : {};
}

/** @param id of the restore or undo that has replaced the data. Default: the latest restore */
export const undoCommand = (service: string, id?: string): string =>
  `\`claudecluster snapshots restore ${service} --undo${id === undefined ? '' : ` ${id.slice(0, 8)}`}\``;
export const startAdvice = (service: string): string =>
  `prepare the data with \`claudecluster run ${service} -- COMMAND\`, then run \`claudecluster start ${service}\``;
export const resumeCommand = (service: string, flag?: string): string =>
  `\`claudecluster snapshots resume ${service}${flag === undefined ? '' : ` ${flag}`}\``;

/**
 * A move counts as a restore too.
 * @param own the id of the restore or move that asks
 */
export function refuseDuringRestore(definition: Restored, own?: string): Refusal[] {
  if (definition?.restore === undefined || !isRestoring(definition)) return refuseDuringMove(definition, own);
  const { id, by, nodeId, phase } = definition.restore.latest;
  if (id === own) return [];
  const cancel = phase === 'fetching' ? `, or cancel it with ${undoCommand(definition.name)}` : '';
  const next = `follow it with \`claudecluster snapshots status ${definition.name}\`${cancel}`;
  const seen = `${by} is restoring ${definition.name} on ${nodeId} (${phase})`;
  return [refusal('update-running', null, seen, 'no running restore', next)];
}

/** Whether a restore has left data that this release has never run on, so that its migration is due again. */
export const hasOtherData = (definition: Restored, release: string): boolean =>
  definition?.restore?.unstarted !== undefined && definition.restore.unstarted.release !== release;

/** Records a deployment of the restore as it begins. Throws ClusterError 'update-running' for any other one. */
export function admitDeployment(definition: Restored, id: string, own: string | undefined): { restore?: Restores } {
  const [refused] = refuseDuringRestore(definition, own);
  if (refused !== undefined) throw new ClusterError('update-running', refused.seen, { next: refused.next });
  const restore = own === undefined || own === definition?.move?.latest.id ? undefined : definition?.restore;
  if (restore === undefined) return {};
  // A user's `start` after `--no-start` says that the copy is prepared.
  const prepared = omittedStart(definition) && { copied: undefined };
  return { restore: { ...restore, ...prepared, latest: { ...restore.latest, deployment: id } } };
}

/** Returns why the application's schedules must not start, if so. */
export function whySchedulesWait(definition: Restored): string | undefined {
  if (isRestoring(definition)) return 'the service is being restored';
  return definition && workersWait(definition) ? `it waits for ${resumeCommand(definition.name)}` : undefined;
}

/** For `services`. */
export function restoreNotes(definition: NonNullable<Restored>): string[] {
  const { name, restore } = definition;
  if (restore === undefined) return [];
  const { by, nodeId, phase, snapshot, moment, why, next } = restore.latest;
  const what = moment ? `the moment ${secondOf(moment.at)} UTC` : `snapshot ${snapshot.id.slice(0, 8)}`;
  if (isRestoring(definition)) return [`${by} is restoring ${what} on ${nodeId} (${phase})`];
  const notes: string[] = [];
  if (why !== '' && restore.unstarted) notes.push(`the last restore did not finish: ${why}. Next: ${next}`);
  if (awaitedStart(definition))
    notes.push(`restored with --no-start, so nothing runs, not even scheduled snapshots. Next: ${startAdvice(name)}`);
  if (awaitsResume(definition))
    notes.push(`workers, schedules and pruning wait. Once the old server is off, run ${resumeCommand(name)}`);
  else if (pruningWaits(definition))
    notes.push(`pruning waits. Once the old server is off, run ${resumeCommand(name)}`);
  return [...notes, ...replacedDataNotes(definition)];
}

/** A removal leaves these directories on their hosts. */
export function replacedDataNotes(definition: Restored): string[] {
  const kept = definition?.restore?.asides.flatMap(({ nodeId, path }) => (path === null ? [] : `${nodeId}:${path}`));
  if (!kept?.length) return [];
  const discard = `\`claudecluster snapshots discard ${definition?.name}\` deletes it`;
  return [`replaced data is kept in ${kept.join(', ')}; ${discard}`];
}
