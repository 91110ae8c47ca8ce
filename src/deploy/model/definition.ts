/**
 * The definition of a service says which release should run where. It changes in the transactions that begin and end
 * a deployment, so it never disagrees with the records (P5).
 */

import { createHash } from 'node:crypto';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { createPrefixReader } from '../../base/prefix-reader.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { FirstAttempt, ReleaseSettings } from '../../ports/deployment.ts';
import { withoutImageRoot } from '../../ports/images.ts';
import type { Gate } from '../../ports/proxy.ts';
import type { ReleaseRef, VersionInfo } from '../../ports/release-info.ts';
import type { Adoption, Placement, ServiceSpec } from '../../ports/services.ts';
import { jobKinds } from '../../ports/services.ts';
import { smokeVariable } from '../../ports/smoke.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import { fieldsWith, keysOf, newKeysOf } from '../../release/field-traits.ts';
import { summarise } from '../../rollout/journal/history.ts';
import { emptyReleaseRef } from '../../services/base-directory.ts';
import { type Engine, engines, enginesOf } from '../../services/databases.ts';
import type { ServiceRelease } from '../../services/messages.ts';
import { overlaps } from '../../services/spec.ts';
import type { DataChange, DeploymentSummary, ServiceView } from '../service-api.ts';
import type { SnapshotSettings } from '../snapshots/api.ts';
import { type Moves, storedMovesSchema } from '../snapshots/move/state.ts';
import { awaitedStart, type Restores, storedRestoresSchema } from '../snapshots/restore/state.ts';
import { storedWatchSchema, type Watch } from '../watch/state.ts';
import { storedDataChangesSchema } from './data-changes.ts';
import type { LocalRollback } from './local-rollbacks.ts';
import { type Pace, paceSchema } from './pace.ts';
import { hasWeb, partsOf } from './processes.ts';
import type { DeploymentRecord } from './record.ts';
import { defaultTiming } from './task-rules.ts';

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

export interface Definition extends Gate {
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
  /** Those of `domains` that redirect to the first one. Never empty. */
  redirects?: string[];
  /** The names to which a host may still redirect. They do not redirect themselves yet, because that could loop. */
  formerTargets?: string[];
  /** The latest names that other services have taken from it. A host may still have them in its site. */
  movedOut?: string[];
  /** A rollback has left a release with `overlap: false`. That line counts until the next `deploy`. */
  inPlace?: true;
  /** The buildHashes of the releases that have failed side by side, newest first. They share no host until a commit. */
  runsAlone?: string[];
  stopped: boolean;
  /** When it was removed, ISO 8601. The definition then stays as a tombstone for the hosts in `missed`. */
  removedAt: string | null;
  /** The nodes that the latest stop, start or removal has not reached. */
  missed: string[];
  /** The nodes that may have an instance. An offline node does not report its instances, and may no longer match. */
  installedOn?: string[];
  /** The nodes to which the leader last deployed a release with `data`. A removal that keeps the data keeps them. */
  dataOn?: string[];
  /** The node that last committed a release with `database` or `redis`. The files outlive the line and the service. */
  databaseOn?: string;
  /** The kinds of database on that node. Default: only 'postgres'. */
  databases?: string[];
  /** Further databases that may have files on a node. See database-files.ts. */
  unusedDatabases?: { nodeId: string; kind: Engine['kind'] }[];
  /** Failed attempts to bring a node up to date, as pairs of nodeId and count. */
  attempts: [string, number][];
  /** The cluster generation in which a deployment confirmed this definition. In any other one, the hosts know better. */
  generation: number | null;
  running:
    | ({
        id: string;
        port: number | null;
        hosts: Placement;
        domains?: string[];
        redirects?: string[];
        /** With `--take-domain`: all names that it has after its success. No third service can claim them. */
        reserved?: string[];
      } & Gate)
    | null;
  /** The running deployment, or else the last one. */
  last: DeploymentSummary | null;
  /** The committed secrets, and the cluster generation in which a deployment confirmed them. */
  secrets?: { revision: string; generation: number | null };
  /** A revision for builds, which differs from the revision `of` only in a registry's login (secrets/renewal.ts). */
  renewal?: { of: string; revision: string };
  /** A `releaseCommand` with an unknown result. Nothing is deployed until an operator has answered. */
  unanswered?: { updateId: string; nodeId: string; release: string; hosts: Placement };
  /** The buildHash of a committed release whose `afterCommand` has not succeeded. */
  afterCommandDue?: string;
  /** In a tombstone: the `data` directories stay on the hosts. */
  keepData?: true;
  /** The exceptions: the removal has saved the data of these hosts. */
  savedOn?: string[];
  firstAttempts?: FirstAttempt[];
  /** The hosts that run the service under a unit of their own. It is never empty. */
  adopted?: AdoptedHost[];
  /** At most one for each node. */
  localRollbacks?: LocalRollback[];
  /** The digests of the notes that the last deployment had. Only clients interpret them. */
  shownNotes?: string[];
  /** For the estimate of the next deployment. */
  pace?: Pace;
  watch?: Watch;
  restore?: Restores;
  move?: Moves;
  /** The ended moves and restores, newest first. */
  dataChanges?: DataChange[];
  /** No version below this starts. Only the removal of the service lifts it. */
  floor?: string;
  /** Only with a domain. */
  maintenance?: NonNullable<ServiceView['maintenance']>;
  snapshots?: SnapshotSettings;
  /** The settings from before `snapshots off`, without the keys. The next setup begins with them. */
  snapshotsOff?: Pick<SnapshotSettings, 'repository' | 'at' | 'keep' | 'rounds'>;
  /** The same from before a removal. It outlives the service, and does not say that a user wants no snapshots. */
  formerSnapshots?: NonNullable<Definition['snapshotsOff']>;
  /** Grows with each `snapshots setup` and `snapshots off`. The hosts' plans have it too. */
  roundsSerial?: number;
}

/** The target of a deployment that needs no release. */
export const noRelease: KnownRelease = {
  version: { ...emptyReleaseRef, builtAt: '', protocol: { min: 0, max: 0 }, node: '' },
  settings: { ...defaultTiming, soakMs: 0, port: null, atOnce: 1, requires: [], sizeBytes: 0 },
};

/** The leader leaves a node alone after this many attempts, until the next deployment. */
export const maxAttempts = 3;
export const keptReleases = 20;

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
  redirects: domains.optional(),
  formerTargets: domains.optional(),
  movedOut: domains.optional(),
  runsAlone: z.array(z.string()).optional(),
  stopped: z.boolean(),
  removedAt: z.string().nullable(),
  missed: z.array(z.string()),
  installedOn: z.array(z.string()).optional(),
  dataOn: z.array(z.string()).optional(),
  databaseOn: z.string().optional(),
  databases: z.array(z.string()).optional(),
  unusedDatabases: z.array(z.looseObject({ nodeId: z.string(), kind: z.string() })).optional(),
  attempts: z.array(z.tuple([z.string(), z.number()])),
  generation: z.number().nullable(),
  running: z
    .looseObject({ id: z.string(), hosts: placement, domains: domains.optional(), redirects: domains.optional() })
    .nullable(),
  last: z.looseObject({ id: z.string() }).nullable(),
  secrets: z.looseObject({ revision: z.string(), generation: z.number().nullable() }).optional(),
  renewal: z.looseObject({ of: z.string(), revision: z.string() }).optional(),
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
  move: storedMovesSchema,
  dataChanges: storedDataChangesSchema,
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
    ...(tombstone?.restore && { restore: tombstone.restore }),
    ...(tombstone?.move && { move: tombstone.move }),
    ...(tombstone?.dataChanges && { dataChanges: tombstone.dataChanges }),
    ...(tombstone?.dataOn && { dataOn: tombstone.dataOn }),
    ...(tombstone?.formerSnapshots && { formerSnapshots: tombstone.formerSnapshots }),
    ...(tombstone?.roundsSerial && { roundsSerial: tombstone.roundsSerial }),
    ...(tombstone?.databaseOn && { databaseOn: tombstone.databaseOn }),
    ...(tombstone?.databases && { databases: tombstone.databases }),
    ...(tombstone?.unusedDatabases && { unusedDatabases: tombstone.unusedDatabases }),
    ...(tombstone?.secrets === undefined ? {} : { secrets: tombstone.secrets }),
  };
}

/** Returns null for a tombstone. */
export const unlessRemoved = (definition: Definition | null): Definition | null =>
  definition?.removedAt === null ? definition : null;

export function findRelease(definition: Definition | null, hash: string | null | undefined): KnownRelease | undefined {
  return definition?.releases.find(({ version }) => version.buildHash === hash);
}

export const currentEngines = (definition: Definition | null): Engine[] =>
  enginesOf(findRelease(definition, definition?.current)?.settings);

type DatabaseHome = Pick<Definition, 'databaseOn' | 'databases'>;

/** The databases whose files are on `databaseOn`. */
export const recordedEngines = (home: DatabaseHome | null): Engine[] =>
  engines.filter(({ kind }) => home?.databaseOn !== undefined && (home.databases ?? ['postgres']).includes(kind));

/** Returns the fields that record further databases on a node. */
export function databasesOn(nodeId: string | undefined, added: Engine[], before: DatabaseHome = {}): DatabaseHome {
  if (nodeId === undefined || added.length === 0) return {};
  const all = new Set([...(before.databaseOn === nodeId ? recordedEngines(before) : []), ...added]);
  return { databaseOn: nodeId, databases: [...all].map(({ kind }) => kind) };
}

export const refOf = ({ buildHash, version, gitCommit }: ReleaseRef): ReleaseRef => ({ buildHash, version, gitCommit });

export function asKnownRelease({ version, spec, sizeBytes, image, nodeMajor }: ServiceRelease): KnownRelease {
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
    redirect: spec.redirect,
    internal: spec.internal,
    uses: spec.uses,
    routes: spec.routes,
    access: spec.access,
    isPublic: spec.isPublic,
    publicPorts: spec.publicPorts,
    assets: spec.assets && Object.keys(spec.assets),
    compress: spec.compress,
    requestTimeoutMs: spec.requestTimeoutMs,
    atOnceGiven,
    overlap: spec.overlap,
    overlaps: overlaps(spec) || undefined,
  };
  const ofHosts = {
    arch: image?.arch ?? spec.built?.arch,
    nodeMajor,
    packages: spec.packages?.length ? spec.packages : undefined,
  };
  const traits = {
    ...digestsOf(spec),
    format,
    hasData: (spec.data ?? []).length > 0,
    data: spec.data,
    initialData: spec.initialData,
    socket: spec.socket,
    checksProcessOnly,
    checksPortOnly: (spec.image !== undefined && spec.health.kind === 'tcp' && hasWeb(parts)) || undefined,
    ...behindProxy,
    ...ofHosts,
    image: spec.image && {
      ...image,
      ...spec.network,
      ...(spec.publishedPorts && { publishedPorts: spec.publishedPorts }),
      ...(spec.imageDefaults && { defaults: spec.imageDefaults }),
      writable: (spec.writable ?? []).map(withoutImageRoot),
      data: (spec.data ?? []).map(withoutImageRoot),
    },
    imageLogin: spec.image?.login,
    network: spec.network,
    publishedPorts: spec.publishedPorts,
    static: spec.static && true,
    errors: !spec.domain && spec.env[smokeVariable] === 'off' ? false : spec.errors,
    smoke: spec.smoke,
    rehearse: spec.rehearse,
    workspace: spec.workspace,
    database: spec.database,
    redis: spec.redis,
    snapshots: spec.snapshots && digestOf([spec.snapshots.dump, spec.snapshots.exclude?.toSorted()]),
    watchMs: spec.watchMs,
    oneWay: spec.oneWay,
    quorum: spec.quorum && { ...(spec.quorum.stepDown && { stepDown: true }) },
  };
  const optional = { atOncePercent, drainMs, settleMs, unit, ...traits, jobs: jobs.length > 0 ? jobs : undefined };
  const present = Object.fromEntries(Object.entries(optional).filter(([, value]) => value !== undefined));
  return { version, settings: { ...present, ...parts, port, readyMs, soakMs, atOnce, requires, sizeBytes } };
}

/** The refusals for nodes of 0.9.0 and for other roles need these keys. A digest will do, and shows no command. */
function digestsOf(spec: ServiceSpec): Record<string, string> {
  const needed = [...newKeysOf(spec), ...fieldsWith('changedBy', 'operator').flatMap(keysOf)];
  return Object.fromEntries(needed.filter((key) => spec[key] !== undefined).map((key) => [key, digestOf(spec[key])]));
}

const digestOf = (value: unknown): string => createHash('sha256').update(JSON.stringify(value)).digest('hex');

/** Returns the list with `release` first. The current, the previous and the adopted release are never dropped. */
export function releasesWith(definition: Definition, release: KnownRelease): KnownRelease[] {
  const { releases, current, previous } = definition;
  const needed = [current, previous, awaitedStart(definition)?.release];
  const all = [release, ...releases.filter(({ version }) => version.buildHash !== release.version.buildHash)];
  return all.filter(
    ({ version, isOriginal }, at) => at < keptReleases || isOriginal || needed.includes(version.buildHash),
  );
}

export const summariseDeployment = (record: DeploymentRecord): DeploymentSummary => ({
  ...summarise(record),
  action: record.deployment.action,
  ...(record.deployment.automatic && { automatic: record.deployment.automatic }),
  ...(record.deployment.partOf && { partOf: record.deployment.partOf }),
});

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
