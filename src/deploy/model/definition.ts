/**
 * The definition of a service says which release should run where. It changes in the transactions that begin and end
 * a deployment, so it never disagrees with the records (P5).
 */

import { createHash } from 'node:crypto';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { createPrefixReader } from '../../base/prefix-reader.ts';
import { keys } from '../../base/store-keys.ts';
import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import { ClusterError } from '../../errors.ts';
import type { ReleaseSettings } from '../../ports/deployment.ts';
import type { ReleaseRef, VersionInfo } from '../../ports/release-info.ts';
import type { Adoption, Placement } from '../../ports/services.ts';
import { jobKinds } from '../../ports/services.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import { higherFloor } from '../../release/floor.ts';
import { summarise } from '../../rollout/journal/history.ts';
import { releaseFailureKinds } from '../../rollout/record.ts';
import { emptyRelease, emptyReleaseRef } from '../../services/base-directory.ts';
import type { ServiceRelease } from '../../services/messages.ts';
import { overlaps } from '../../services/spec.ts';
import type { DeploymentSummary, ServiceView } from '../service-api.ts';
import type { SnapshotSettings } from '../snapshots/api.ts';
import { type Restores, storedRestoresSchema } from '../snapshots/restore/state.ts';
import { storedWatchSchema, type Watch, watchAfter } from '../watch/state.ts';
import { jobAt, migration } from './jobs.ts';
import { type LocalRollback, withRollbacks } from './local-rollbacks.ts';
import { type Pace, paceAfter, paceSchema } from './pace.ts';
import { hasWeb, partsOf } from './processes.ts';
import type { DeploymentRecord } from './record.ts';
import { defaultTiming, isDone } from './task-rules.ts';

export interface KnownRelease {
  version: VersionInfo;
  settings: ReleaseSettings;
  /** Only workers vouch for it: it was found on them, and no deployment brought it (P9). */
  fromWorkers?: true;
  /** It stands for the code that each host had at its adoption. */
  isOriginal?: true;
  /** The latest version whose `releaseCommand` has run since this release was deployed. */
  migratedBy?: string;
}

export interface AdoptedHost extends Pick<Adoption, 'unit' | 'original' | 'asRoot'> {
  nodeId: string;
  /** A user has deployed since this adoption. Until then, the leader leaves the adopted code in place. */
  deployed?: true;
}

export interface Definition {
  v: 1;
  name: string;
  createdBy: string;
  /** The buildHashes of the committed release and of the one before it. */
  current: string | null;
  previous: string | null;
  /** The targets of recent deployments, newest first. */
  releases: KnownRelease[];
  hosts: Placement;
  /** Like `hosts`, they follow the latest deployment. Never empty. */
  domains?: string[];
  /** A rollback has left a release with `overlap: false`. That line counts until the next `deploy`. */
  inPlace?: true;
  stopped: boolean;
  /** When it was removed, ISO 8601. The definition then stays as a tombstone for the hosts in `missed`. */
  removedAt: string | null;
  /** The nodes that the latest stop, start or removal has not reached. */
  missed: string[];
  /** The nodes that may have an instance. An offline node does not report its instances, and may no longer match. */
  installedOn?: string[];
  /** The nodes to which the leader last deployed a release with `data`. A removal that keeps the data keeps them. */
  dataOn?: string[];
  /** The node that last committed a release with `database`. Its files outlive the line and the service. */
  databaseOn?: string;
  /** Failed attempts to bring a node up to date, as pairs of nodeId and count. */
  attempts: [string, number][];
  /** The cluster generation in which a deployment confirmed this definition. In any other one, the hosts know better. */
  generation: number | null;
  running: { id: string; port: number | null; hosts: Placement; domains?: string[] } | null;
  /** The running deployment, or else the last one. */
  last: DeploymentSummary | null;
  /** The committed secrets, and the cluster generation in which a deployment confirmed them. */
  secrets?: { revision: string; generation: number | null };
  /** A `releaseCommand` with an unknown result. Nothing is deployed until an operator has answered. */
  unanswered?: { updateId: string; nodeId: string; release: string; hosts: Placement };
  /** The buildHash of a committed release whose `afterCommand` has not succeeded. */
  afterCommandDue?: string;
  /** In a tombstone: the `data` directories stay on the hosts. */
  keepData?: true;
  /** The hosts that run the service under a unit of their own. It is never empty. */
  adopted?: AdoptedHost[];
  /** At most one for each node. */
  localRollbacks?: LocalRollback[];
  /** For the estimate of the next deployment. */
  pace?: Pace;
  watch?: Watch;
  restore?: Restores;
  /** No version below this starts. Only the removal of the service lifts it. */
  floor?: string;
  /** Only with a domain. */
  maintenance?: NonNullable<ServiceView['maintenance']>;
  snapshots?: SnapshotSettings;
}

/** The target of a deployment that needs no release. */
export const noRelease: KnownRelease = {
  version: { ...emptyReleaseRef, builtAt: '', protocol: { min: 0, max: 0 }, node: '' },
  settings: { ...defaultTiming, soakMs: 0, port: null, atOnce: 1, requires: [], sizeBytes: 0 },
};

/** The leader leaves a node alone after this many attempts, until the next deployment. */
export const maxAttempts = 3;
const keptReleases = 20;

const placement = z.looseObject({
  names: z.array(z.string()),
  roles: z.array(z.string()),
  labels: z.array(z.record(z.string(), z.string())).optional(),
});
const domains = z.array(z.string());
const settings = z.looseObject({
  readyMs: z.number(),
  soakMs: z.number(),
  stopMs: z.number(),
  atOnce: z.number(),
  sizeBytes: z.number(),
  port: z.number().nullable(),
  requires: z.array(z.string()),
  packages: z.array(z.string()).optional(),
});
const schema = z.looseObject({
  v: z.literal(1),
  name: z.string(),
  current: z.string().nullable(),
  previous: z.string().nullable(),
  releases: z.array(
    z.looseObject({ version: z.looseObject({ buildHash: z.string(), version: z.string() }), settings }),
  ),
  hosts: placement,
  domains: domains.optional(),
  stopped: z.boolean(),
  removedAt: z.string().nullable(),
  missed: z.array(z.string()),
  installedOn: z.array(z.string()).optional(),
  dataOn: z.array(z.string()).optional(),
  databaseOn: z.string().optional(),
  attempts: z.array(z.tuple([z.string(), z.number()])),
  generation: z.number().nullable(),
  running: z.looseObject({ id: z.string(), hosts: placement, domains: domains.optional() }).nullable(),
  last: z.looseObject({ id: z.string() }).nullable(),
  secrets: z.looseObject({ revision: z.string(), generation: z.number().nullable() }).optional(),
  unanswered: z
    .looseObject({ updateId: z.string(), nodeId: z.string(), release: z.string(), hosts: placement })
    .optional(),
  adopted: z
    .array(z.looseObject({ nodeId: z.string(), unit: z.string(), original: z.string(), asRoot: z.boolean() }))
    .optional(),
  localRollbacks: z.array(z.looseObject({ nodeId: z.string(), id: z.string() })).optional(),
  pace: paceSchema.optional().catch(undefined),
  watch: storedWatchSchema,
  restore: storedRestoresSchema,
  floor: z.string().optional(),
  maintenance: z.looseObject({ message: z.string() }).optional(),
  snapshots: z.looseObject({ repository: z.string(), at: z.string(), since: z.string() }).optional(),
}) as unknown as z.ZodType<Definition>;

/** Returns an empty definition. One that replaces a tombstone still knows the releases on offline hosts. */
export function newDefinition(name: string, createdBy: string, tombstone: Definition | null): Definition {
  return {
    v: 1,
    name,
    createdBy,
    current: null,
    previous: null,
    releases: tombstone?.releases ?? [],
    hosts: { names: [], roles: [] },
    stopped: false,
    removedAt: null,
    missed: [],
    attempts: [],
    generation: tombstone?.generation ?? null,
    running: null,
    last: null,
    installedOn: tombstone?.installedOn ?? [],
    ...(tombstone?.dataOn && { dataOn: tombstone.dataOn }),
    ...(tombstone?.databaseOn && { databaseOn: tombstone.databaseOn }),
    ...(tombstone?.secrets === undefined ? {} : { secrets: tombstone.secrets }),
  };
}

/** Returns null for a tombstone. */
export const unlessRemoved = (definition: Definition | null): Definition | null =>
  definition?.removedAt === null ? definition : null;

export function findRelease(definition: Definition | null, hash: string | null | undefined): KnownRelease | undefined {
  return definition?.releases.find(({ version }) => version.buildHash === hash);
}

export const currentHasDatabase = (definition: Definition | null): boolean =>
  findRelease(definition, definition?.current)?.settings.database !== undefined;

export const refOf = ({ buildHash, version, gitCommit }: ReleaseRef): ReleaseRef => ({ buildHash, version, gitCommit });

export function asKnownRelease({ version, spec, sizeBytes }: ServiceRelease): KnownRelease {
  const { port, readyMs, soakMs, atOnce, env, atOncePercent, drainMs, settleMs, unit, atOnceGiven } = spec;
  // A variable that the manifest sets is set on every host.
  const given = { ...env, ...spec.expand };
  const requires = spec.requires.filter((name) => !Object.hasOwn(given, name) || given[name] === '');
  const jobs = jobKinds.filter((kind) => spec[kind] !== undefined);
  const format = spec.v === 1 ? undefined : spec.v;
  const parts = partsOf(spec);
  const checksProcessOnly = (spec.health.kind === 'process' && hasWeb(parts)) || undefined;
  const behindProxy = {
    domain: spec.domain,
    atOnceGiven,
    overlap: spec.overlap,
    overlaps: overlaps(spec) || undefined,
  };
  const ofHosts = { arch: spec.built?.arch, packages: spec.packages?.length ? spec.packages : undefined };
  const traits = {
    format,
    hasData: (spec.data ?? []).length > 0,
    socket: spec.socket,
    checksProcessOnly,
    ...behindProxy,
    ...ofHosts,
    errors: spec.errors,
    smoke: spec.smoke,
    workspace: spec.workspace,
    database: spec.database,
    snapshots: spec.snapshots && digestOf([spec.snapshots.dump, spec.snapshots.exclude?.toSorted()]),
    watchMs: spec.watchMs,
    oneWay: spec.oneWay,
    quorum: spec.quorum && { ...(spec.quorum.stepDown && { stepDown: true }) },
  };
  const optional = { atOncePercent, drainMs, settleMs, unit, ...traits, jobs: jobs.length > 0 ? jobs : undefined };
  const present = Object.fromEntries(Object.entries(optional).filter(([, value]) => value !== undefined));
  return { version, settings: { ...present, ...parts, port, readyMs, soakMs, atOnce, requires, sizeBytes } };
}

const digestOf = (value: unknown): string => createHash('sha256').update(JSON.stringify(value)).digest('hex');

/** Returns the list with `release` first. The current, the previous and the adopted release are never dropped. */
export function releasesWith({ releases, current, previous }: Definition, release: KnownRelease): KnownRelease[] {
  const all = [release, ...releases.filter(({ version }) => version.buildHash !== release.version.buildHash)];
  return all.filter(
    ({ version, isOriginal }, at) => at < keptReleases || isOriginal || [current, previous].includes(version.buildHash),
  );
}

export const summariseDeployment = (record: DeploymentRecord): DeploymentSummary => ({
  ...summarise(record),
  action: record.deployment.action,
  ...(record.deployment.automatic && { automatic: record.deployment.automatic }),
});

const withFloorOf = ({ deployment: { floor } }: DeploymentRecord, definition: Definition): Definition =>
  floor === undefined ? definition : { ...definition, floor: higherFloor(definition.floor, floor) };

export function definitionAtBegin(stored: Definition | null, record: DeploymentRecord): Definition {
  const { action, hosts, settings, isFirst, domains } = record.deployment;
  const before =
    (record.kind === 'straggler' ? stored : unlessRemoved(stored)) ??
    newDefinition(record.service, record.startedBy, stored);
  const next: Definition = {
    ...withFloorOf(record, before),
    running: { id: record.id, port: settings?.port ?? null, hosts, ...(domains && { domains }) },
    last: summariseDeployment(record),
  };
  // Without a revision, hosts keep the secrets that they have. That is right only for those that a recovery has lost.
  // This cannot wait for the end, because a revert replaces the tasks.
  if (action === 'secrets' && !record.tasks.some(({ secretsBefore }) => secretsBefore))
    next.secrets ??= { revision: '', generation: before.generation };
  const bringsRelease = record.kind === 'update' && (action === 'deploy' || action === 'rollback');
  if (!bringsRelease || settings === undefined) return next;
  // Only an upload vouches for a release that was found on workers.
  const known = action === 'rollback' ? findRelease(before, record.target.buildHash) : undefined;
  const releases = releasesWith(before, known ?? { version: record.target, settings });
  // Preflight has required the answer.
  if (action === 'deploy') delete next.unanswered;
  if (findRelease(before, before.current)?.isOriginal === true) next.generation = generationOfEpoch(record.epoch);
  return { ...next, releases, ...(isFirst ? { hosts, generation: generationOfEpoch(record.epoch) } : {}) };
}

export function definitionAtEnd(before: Definition, record: DeploymentRecord): Definition {
  const {
    watch: _,
    maintenance,
    ...next
  } = withDataHosts(before, afterOutcome(withFloorOf(record, before), record), record);
  if (next.removedAt !== null) {
    delete next.floor;
    delete next.snapshots;
  }
  if (next.removedAt !== null) delete next.restore;
  if (next.restore && next.current !== null && !next.stopped) next.restore = { ...next.restore, unstarted: undefined };
  const watch = watchAfter(before, record);
  return { ...next, ...(watch && { watch }), ...(maintenance && next.domains && { maintenance }) };
}

function afterOutcome(before: Definition, record: DeploymentRecord): Definition {
  const next: Definition = { ...afterJobs(before, record), running: null, last: summariseDeployment(record) };
  next.installedOn = installedAfter(before, record);
  const pace = paceAfter(before.pace, record);
  if (pace !== undefined) next.pace = pace;
  const { action, hosts, later = [], keepData, secrets, isOriginal, localRollbacks, domains } = record.deployment;
  if (action === 'restart') return next;
  // A rollback skips a host without starting or stopping it.
  const reached = record.tasks.filter((task) => (action === 'rollback' ? task.phase === 'committed' : isDone(task)));
  const done = new Set(reached.map(({ nodeId }) => nodeId));
  const stillMissed = before.missed.filter((nodeId) => !done.has(nodeId));
  if (record.kind === 'straggler')
    return { ...next, missed: stillMissed, attempts: countAttempts(before.attempts, record) };
  if (record.outcome !== 'committed') return afterFailure(next, record);
  if (next.adopted !== undefined && (action === 'deploy' || (action === 'secrets' && isOriginal === true)))
    next.adopted = next.adopted.map((host) => ({ ...host, deployed: true }));
  if (action === 'secrets') return afterSecrets(next, record);
  const generation = generationOfEpoch(record.epoch);
  // A host that was offline may have newer secrets than a recovered store, so only a full round confirms them.
  if (next.secrets !== undefined && (action === 'remove' || (secrets !== undefined && later.length === 0)))
    next.secrets = { revision: secrets?.revision ?? '', generation };
  if ((action === 'deploy' || action === 'rollback') && (before.localRollbacks ?? localRollbacks) !== undefined)
    next.localRollbacks = withRollbacks(before.localRollbacks, localRollbacks).map((one) => ({ ...one, ended: true }));
  if (record.deployment.settings?.database && hosts.names[0] !== undefined) next.databaseOn = hosts.names[0];
  if (keepData === true) next.keepData = true;
  else delete next.keepData;
  if (domains === undefined) delete next.domains;
  else next.domains = domains;
  if (record.deployment.inPlace) next.inPlace = true;
  else delete next.inPlace;

  const stopped = action === 'stop' || (action === 'rollback' && before.stopped);
  const notReached = [...later, ...record.tasks.filter((task) => !isDone(task)).map(({ nodeId }) => nodeId)];
  const isSwitch = stopped !== before.stopped || (action !== 'deploy' && action !== 'rollback');
  const current = record.target.buildHash === emptyRelease ? null : record.target.buildHash;
  const previous = current === before.current ? before.previous : before.current;
  return {
    ...next,
    current,
    previous,
    hosts,
    stopped,
    removedAt: action === 'remove' ? record.endedAt : null,
    missed: isSwitch ? notReached : stillMissed,
    attempts: countAttempts([], record),
    generation,
  };
}

/** Only the leader's own deployments add a node to `dataOn` (P9). */
function withDataHosts(before: Definition, after: Definition, record: DeploymentRecord): Definition {
  const { action, settings, later = [], keepData } = record.deployment;
  const { dataOn = [], ...next } = after;
  const isUsers = record.kind === 'update';
  if (isUsers && record.outcome !== 'committed') return after;
  if (action === 'remove') return isUsers && !keepData ? next : after;
  // Only these actions retire the nodes that `hosts` does not match.
  if (!['deploy', 'rollback', 'start'].includes(action) || after.stopped) return after;
  // A rollback must still find the data of the previous release.
  if (!settings?.hasData) return findRelease(after, after.previous)?.settings.hasData ? after : next;
  const offline = new Set(later);
  const nodes = new Set(isUsers ? dataOn.filter((nodeId) => offline.has(nodeId)) : dataOn);
  for (const task of record.tasks) {
    if (task.to !== emptyRelease && (isDone(task) || dataOn.includes(task.nodeId))) nodes.add(task.nodeId);
    else if (isDone(task)) nodes.delete(task.nodeId);
  }
  // A new host that the deployment did not reach would start empty, beside hosts that have data by then.
  const installed = new Set(before.current === null ? [] : before.installedOn);
  const names = next.hosts.names.filter((nodeId) => nodes.has(nodeId) || installed.has(nodeId));
  const hosts = next.hosts.byData && names.length > 0 ? { ...next.hosts, names } : next.hosts;
  return { ...next, hosts, dataOn: [...nodes].sort() };
}

/** A node leaves the list when it has retired the service, or when a whole deployment finds that it has no instance. */
function installedAfter({ installedOn = [] }: Definition, record: DeploymentRecord): string[] {
  const { action, later = [] } = record.deployment;
  const sawAll = record.kind === 'update' && action === 'deploy' && record.outcome === 'committed';
  const offline = new Set(later);
  const nodes = new Set(sawAll ? installedOn.filter((nodeId) => offline.has(nodeId)) : installedOn);
  for (const task of record.tasks) {
    if (isDone(task) && task.to === emptyRelease) nodes.delete(task.nodeId);
    else nodes.add(task.nodeId);
  }
  return [...nodes];
}

/** Keeps what later deployments must know about the jobs, however this one has ended. */
function afterJobs(before: Definition, record: DeploymentRecord): Definition {
  const { action, hosts, jobs = {}, jobsDue, migratedBy } = record.deployment;
  const release = record.target.buildHash;
  const next = { ...before };
  const { nodeId = '', state = 'failed' } = jobs[migration] ?? {};
  if (state !== 'succeeded' && state !== 'failed') next.unanswered = { updateId: record.id, nodeId, release, hosts };
  if (action === 'deploy' && migratedBy !== undefined)
    next.releases = before.releases.map((one) => (one.version.buildHash === release ? one : { ...one, migratedBy }));
  const lastJob = jobAt('after-hosts', jobsDue);
  if (lastJob === undefined) return next;
  if (jobs[lastJob]?.state === 'succeeded') delete next.afterCommandDue;
  else if (record.outcome === 'committed') next.afterCommandDue = release;
  return next;
}

/** New secrets may cure a host on which the release has failed. Hosts that an abort left on another release stay. */
function afterSecrets(before: Definition, record: DeploymentRecord): Definition {
  const onOther = new Set(record.tasks.filter(({ to }) => to !== before.current).map(({ nodeId }) => nodeId));
  const kept = before.attempts.filter(([nodeId]) => onOther.has(nodeId));
  return {
    ...before,
    secrets: { revision: record.deployment.secrets?.revision ?? '', generation: generationOfEpoch(record.epoch) },
    attempts: [...new Map([...countAttempts([], record), ...kept])],
  };
}

/** After an abort the changed hosts keep what they have. All others return to the definition. */
function afterFailure(before: Definition, record: DeploymentRecord): Definition {
  const attempts = new Map(before.attempts);
  const missed = new Set(before.missed);
  const isAborted = record.tasks.some(({ direction, failure }) => direction === 'back' && failure?.kind === 'operator');
  let { domains } = before;
  for (const { nodeId, phase, direction } of record.tasks) {
    const isKept =
      direction === 'forward'
        ? phase === 'committed' && !record.revertBegun && record.failure !== null
        : isAborted && phase !== 'committed';
    if (isKept) attempts.set(nodeId, maxAttempts);
    else if (direction === 'back' && phase === 'rolled-back') attempts.set(nodeId, 1);
    // The release that stays may have no port of its own.
    if (isKept) domains ??= record.deployment.domains;
    if (before.stopped) missed.add(nodeId);
  }
  return { ...before, ...(domains && { domains }), attempts: [...attempts], missed: [...missed] };
}

/** A failure of the release on a host is final. Other failures get a few more attempts, and a closed gate uses none. */
function countAttempts(before: Definition['attempts'], record: DeploymentRecord): Definition['attempts'] {
  const attempts = new Map(before);
  const endedAll = record.failure?.kind === 'operator' || record.failure?.kind === 'internal';
  for (const task of record.tasks) {
    const { nodeId, failure } = task;
    if (isDone(task)) attempts.delete(nodeId);
    else if (endedAll || (failure !== null && releaseFailureKinds.includes(failure.kind)))
      attempts.set(nodeId, maxAttempts);
    else if (failure !== null && failure.postponed !== true && failure.kind !== 'quorum')
      attempts.set(nodeId, (attempts.get(nodeId) ?? 0) + 1);
  }
  return [...attempts];
}

export const definitionOp = (definition: Definition): Op => ({
  put: keys.definition(definition.name),
  value: JSON.stringify(definition),
});

/** `unchanged` holds until the definition is written. Throws 'operator-needed' if this build cannot read it (P11). */
export async function readDefinition(
  store: Store,
  name: string,
): Promise<{ definition: Definition | null; unchanged: Compare }> {
  const key = keys.definition(name);
  const kv = await store.get(key);
  const parsed = kv === null ? { value: null } : parseAs(kv.value, schema);
  if ('value' in parsed) return { definition: parsed.value, unchanged: { key, modRevision: kv?.modRevision ?? 0 } };
  throw new ClusterError('operator-needed', `this build cannot read the definition of ${name}`, {
    seen: parsed.problem,
    next: 'it is damaged or was written by a newer build; update to the newest build',
  });
}

/** Returns a reader of all readable definitions, by name. A call transfers only those that changed (P12). */
export function createDefinitionReader(store: Store): () => Promise<Definition[]> {
  const read = createPrefixReader(store, keys.definitions, schema);
  return async () => [...(await read()).values()].sort((one, two) => (one.name < two.name ? -1 : 1));
}
