/** Asks the store, the host and the repository for everything that the plan of a restore depends on. */
import { generationOfEpoch } from '../../../cluster/complete-recovery.ts';
import { ClusterError } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { MomentQuery, MomentSources } from '../../../ports/moments.ts';
import type { SnapshotInfo, TaskResults } from '../../../ports/snapshots.ts';
import { enginesOf, providedVariablesOf } from '../../../services/databases.ts';
import { listedSnapshotsMax } from '../../../services/snapshots/format.ts';
import { refuseOutdated } from '../../2-preflight/format.ts';
import { readMembers, summaryOf } from '../../hosts.ts';
import { type Definition, readDefinition, unlessRemoved } from '../../model/definition.ts';
import { readSecrets } from '../../secrets/sets.ts';
import type { RepositoryAccess, RestoreChoice, RestorePlan } from '../api.ts';
import type { TaskHost } from '../keys.ts';
import { pastMovesOf } from '../move/state.ts';
import { policyOf } from '../pruning.ts';
import { snapshotHostsOf, throwFirst, whyUnsupported } from '../rules.ts';
import { readLastSaves } from '../stored.ts';
import { readReceiverNames, snapshotsOf } from '../take.ts';
import { listOnHost, runTask } from '../tasks.ts';
import {
  type Cluster,
  candidatesOf,
  chooseHost,
  chooseSnapshot,
  findPassedOver,
  hasMovedInto,
  idsOf,
  requireNoRivals,
} from './choose.ts';
import { additionsOf, type RestoreInput, restoredEngines } from './input.ts';
import { type Listing, laterMomentOf, offerOf, reportedUnchanged, sourcesOf } from './moment.ts';
import { secretsSourceOf, withNewestSecrets } from './newest-secrets.ts';
import { newestByCluster } from './other-clusters.ts';
import { chooseRelease, planRestore, type ReleaseChoice } from './plan-restore.ts';
import { requireLastState, requireStopped } from './rename.ts';
import { onlineNode, type RestoreDeps, readOrderFor } from './restorer.ts';
import { restorableSaves } from './saves.ts';
import { copyAgain, findLacking, lackingText, unlistedSaves } from './stale-copy.ts';
import { snapshotBefore, whyNoReplay, withDumpOf } from './unreplayable.ts';

type Request = RestoreChoice & { service: string };

export type Described = TaskResults['describe'] &
  Pick<RestoreInput, 'service' | 'copyOf' | 'node' | 'snapshot' | 'passedOver' | 'lacking' | 'known'> &
  Pick<RestoreInput, 'sources' | 'isExact' | 'unreplayable' | 'roundsUntil' | 'laterSecrets' | 'askedMajor'>;

export interface Gathered {
  plan: RestorePlan;
  input: RestoreInput;
  choice: ReleaseChoice;
  access: RepositoryAccess;
  /** The releases on the host's disk. */
  staged: string[];
}

/** A client waits for these tasks in one call. */
const awaited = { timeoutMs: 120_000 };

/** Throws ClusterError 'not-found'. */
export async function existing({ store }: Pick<RestoreDeps, 'store'>, service: string): Promise<Definition> {
  const definition = unlessRemoved((await readDefinition(store, service)).definition);
  return definition ?? throwUnknown(service);
}

/** The cluster remembers a removed service while it has left data on a node. Throws ClusterError 'not-found'. */
export async function existingOrRemoved({ store }: Pick<RestoreDeps, 'store'>, service: string): Promise<Definition> {
  return (await readDefinition(store, service)).definition ?? throwUnknown(service);
}

function throwUnknown(service: string): never {
  const next = '`claudecluster services` lists the services';
  throw new ClusterError('not-found', `there is no service ${service}`, { next });
}

export const readBlocked = async ({ journalOf }: RestoreDeps, service: string): Promise<string[]> =>
  (await journalOf(service).quarantined()).map(({ buildHash }) => buildHash);

/** Any voter may have to continue a restore as the leader. */
export const participants = (members: NodeInfo[], nodeId: string): NodeInfo[] =>
  members.filter((one) => one.nodeId === nodeId || one.role === 'voter');

/** Throws ClusterError. */
export async function gatherPlan(
  deps: RestoreDeps,
  request: Request,
  epoch: number,
  known?: Described,
): Promise<Gathered> {
  const { service, copyOf } = request;
  const [stored, members] = await Promise.all([readDefinition(deps.store, service), readMembers(deps)]);
  const definition = unlessRemoved(stored.definition);
  throwFirst([whyUnsupported(definition)]);
  const cluster = { service, definition, members };
  const { node, access } = await findSource(deps, cluster, request);
  await onlineNode(deps, node.nodeId);
  if (request.isRename) throwFirst(refuseOutdated(participants(members, node.nodeId), '--rename'));
  if (request.postgresMajor) throwFirst(refuseOutdated(participants(members, node.nodeId), '--postgres'));
  if (request.when) throwFirst(refuseOutdated([node], '--at'));
  const renamed = await findRenamed(deps, request);
  if (renamed) requireStopped(renamed, members);

  const isKnown =
    known?.service === service &&
    known.copyOf === copyOf &&
    known.node.nodeId === node.nodeId &&
    known.snapshot.id === request.snapshot &&
    known.askedMajor === request.postgresMajor &&
    isSameMoment(known, request);
  const described = isKnown ? known : await describe(deps, { ...cluster, node, epoch }, access, request);
  // The plan of a dry run has an earlier snapshot. The restore itself always names its own.
  if (request.isRename && copyOf && request.snapshot !== undefined) {
    const record = (await deps.snapshots()).get(`${copyOf}/${described.snapshot.nodeId}`);
    requireLastState(copyOf, described.snapshot, renamed, record);
  }
  const { revision = '', generation = 0 } = definition?.secrets ?? {};
  const { staged, secrets: onHost } = await deps.agents(node).call(service, 'report', {});
  const input: RestoreInput = {
    ...described,
    ...cluster,
    node,
    isNamed: request.snapshot !== undefined,
    isRename: request.isRename === true,
    noStart: request.noStart === true,
    isFromFile: request.access !== undefined,
    tombstone: definition === null ? stored.definition : null,
    others: (await deps.definitions()).filter(({ name }) => name !== service),
    blocked: await readBlocked(deps, service),
    receivers: await readReceiverNames(deps),
    secrets: (await readSecrets(deps.store, service, revision)).secrets.map(({ name }) => name),
    hasUnconfirmedSecrets: generation !== generationOfEpoch(epoch) && (onHost?.committed || revision) !== revision,
  };
  const choice = chooseRelease(input);

  const { contents } = described;
  const { secrets, variables } = additionsOf(input);
  const provided = providedVariablesOf([...restoredEngines(input), ...enginesOf(choice.release?.settings)]);
  const given = new Set([...input.secrets, ...secrets, ...variables, ...provided]);
  const facts = await deps.agents(node).call(service, 'facts', {
    requires: choice.release?.settings.requires.filter((name) => !given.has(name)) ?? [],
    withData: false,
    withProxy: copyOf === undefined && contents.settings.domains.length > 0,
    ...(choice.release?.settings.image && {
      withImage: { retryAfterMs: 0, ...(choice.release.settings.network && { network: true as const }) },
    }),
    ...(choice.packages.length > 0 && { packages: choice.packages }),
  });
  return { plan: planRestore(input, choice, facts), input, choice, staged, access };
}

function isSameMoment({ sources, isExact }: Described, { when }: Request): boolean {
  if (when === undefined || sources === undefined) return when === undefined && sources === undefined;
  return when.kind === 'time' ? isExact && when.at === sources.at : when.kind === 'latest' && !isExact;
}

/** Returns the service that a rename replaces, if this cluster has it. */
async function findRenamed(deps: RestoreDeps, { copyOf, isRename, when }: Request): Promise<Definition | null> {
  if (!isRename) return null;
  if (when) throw new ClusterError('usage', '--rename takes the last state of a service, so it takes no --at');
  if (copyOf === undefined) throw new ClusterError('usage', '--rename needs --copy-of with the old name');
  return unlessRemoved((await readDefinition(deps.store, copyOf)).definition);
}

/** Returns the repository, and the host that reads it. */
async function findSource(
  deps: RestoreDeps,
  cluster: Cluster,
  { service, copyOf, nodeId, access: given }: Request,
): Promise<{ node: NodeInfo; access: RepositoryAccess }> {
  if (copyOf === service)
    throw new ClusterError('usage', `${service} cannot be a copy of itself`, { next: 'leave out --copy-of' });
  const other = copyOf === undefined || given ? undefined : await existing(deps, copyOf);
  const access = given ?? (other ? snapshotsOf(other) : cluster.definition?.snapshots);
  if (access === undefined) {
    const next = `name its restore file: \`claudecluster snapshots restore ${service} --from FILE\``;
    throw new ClusterError('refused', `this cluster has no repository for ${service}`, { next });
  }
  // A new copy goes to the host of its original.
  const homes = other && cluster.definition?.current == null ? snapshotHostsOf(other, cluster.members) : [];
  const node = chooseHost(cluster, nodeId ?? (homes.length === 1 ? homes[0]?.nodeId : undefined));
  return { node, access: { repository: access.repository, keys: access.keys } };
}

/** One task lists both, unless the snapshots fill more than a page. Throws like `runTask`. */
export async function listWithMoments(
  deps: RestoreDeps,
  host: TaskHost,
  order: Awaited<ReturnType<typeof readOrderFor>>,
  moment: MomentQuery | undefined,
): Promise<Listing> {
  const task = { ...order, does: 'list', ...(moment && { moment }) } as const;
  const { snapshots, moments } = await runTask(deps, host, deps.clock.randomId(8), task, awaited);
  const hasMore = snapshots.length === listedSnapshotsMax;
  return { snapshots: hasMore ? await listOnHost(deps, host, order, awaited) : [...snapshots], moments };
}

async function describe(
  deps: RestoreDeps,
  host: Cluster & { node: NodeInfo; epoch: number },
  { keys, repository }: RepositoryAccess,
  { service, copyOf, snapshot: prefix, when, isRename, access, postgresMajor }: Request,
): Promise<Described> {
  const order = await readOrderFor(deps, host, keys, copyOf);
  const writer = copyOf ? unlessRemoved((await readDefinition(deps.store, copyOf)).definition) : host.definition;
  const query: MomentQuery = {
    when: when ?? { kind: 'latest' },
    ...(prefix && { named: prefix }),
    ...(writer?.snapshots?.repository === repository && { unchanged: reportedUnchanged(writer.name, host.members) }),
  };
  const listing = await listWithMoments(deps, host, order, isRename ? undefined : query);
  const { snapshots, moments } = listing;
  const isExact = query.when.kind !== 'latest';
  // The list is bounded, and a named snapshot may be older than all of it.
  if (
    prefix &&
    !snapshots.some(({ id }) => id.startsWith(prefix)) &&
    !moments?.histories.some(({ isNamed }) => isNamed)
  )
    snapshots.push(...(await listOnHost(deps, host, { ...order, prefix }, awaited)));
  const saves = await readLastSaves(deps.store, copyOf ?? service);
  const lackingAfter = async (chosen?: SnapshotInfo): Promise<SnapshotInfo | undefined> => {
    if (unlistedSaves(saves, snapshots, chosen).length === 0) return undefined;
    const task = { ...order, does: 'list', identify: true } as const;
    const { identity } = await runTask(deps, host, deps.clock.randomId(8), task, awaited);
    return findLacking(saves, { snapshots, identity }, chosen);
  };
  const lackedByEmpty = snapshots.length === 0 ? await lackingAfter() : undefined;
  if (lackedByEmpty) throw new ClusterError('refused', lackingText(lackedByEmpty), { next: copyAgain(lackedByEmpty) });
  const hosts = writer?.current == null ? [] : candidatesOf({ ...host, definition: writer });
  const serving = idsOf(hosts.filter((node) => !summaryOf(node, copyOf ?? service)?.missingData));
  const asked = { ...order, service: copyOf ?? service };
  const offer = offerOf(listing, { ...asked, when, prefix, serving });
  const { snapshot, rivals } = chooseSnapshot(offer.all, { ...asked, prefix: offer.prefix, areOfOneTime: isExact });
  const lacking = isExact ? undefined : await lackingAfter(snapshot);
  const read: Read = ({ id }, sources) =>
    runTask(
      deps,
      host,
      deps.clock.randomId(8),
      {
        ...order,
        does: 'describe',
        snapshot: id,
        ...(sources && { sources }),
        ...(postgresMajor && { postgresMajor }),
      },
      awaited,
    );
  const found = await describeChosen(read, listing, snapshot, { node: host.node, isExact });
  // A snapshot of 0.9.0 does not list the moves before it.
  const recorded = snapshot.cluster === order.cluster ? pastMovesOf(writer) : [];
  const { moves = recorded.filter(({ at }) => Date.parse(at) <= Date.parse(snapshot.at)) } = found.contents.settings;
  const mayDiffer = (other: SnapshotInfo): boolean => !hasMovedInto(snapshot, other, moves);
  requireNoRivals(copyOf ?? service, snapshot, rivals.filter(mayDiffer));
  const passedOver = findPassedOver(offer.all.filter(mayDiffer), snapshot, { ...host, ...order, definition: writer });
  const takesSecrets = host.definition?.current == null || access !== undefined;
  const taken = takesSecrets ? await withNewestSecrets(deps, host, order, { ...found, listing }) : undefined;
  const { laterSecrets, contents } = { laterSecrets: undefined, ...found, ...taken };
  const settingsAt = laterSecrets?.kind === 'read' ? laterSecrets.at : snapshot.at;
  const [newest = snapshot] = snapshots;
  const hasNewer = newest !== snapshot && newest.id !== secretsSourceOf(laterSecrets)?.id && newest.at >= settingsAt;
  // The retention of an old snapshot could delete snapshots that the user has since decided to keep.
  const setsUp = copyOf === undefined && host.definition?.snapshots === undefined;
  const policy = hasNewer && setsUp && policyOf((await read(newest).catch(() => ({ contents }))).contents.settings);
  return {
    ...found,
    contents: { ...contents, settings: { ...contents.settings, ...policy } },
    laterSecrets,
    service,
    copyOf,
    node: host.node,
    isExact,
    askedMajor: postgresMajor,
    passedOver,
    lacking,
    known: newestByCluster(restorableSaves(listing)),
  };
}

type Read = (snapshot: SnapshotInfo, sources?: MomentSources) => Promise<TaskResults['describe']>;

/** A host that cannot replay the latest moment gets PostgreSQL from a snapshot. */
async function describeChosen(
  read: Read,
  listing: Listing,
  snapshot: SnapshotInfo,
  { node, isExact }: Pick<Described, 'node' | 'isExact'>,
): Promise<TaskResults['describe'] & Pick<Described, 'snapshot' | 'sources' | 'unreplayable' | 'roundsUntil'>> {
  const sources = sourcesOf(listing, snapshot);
  const roundsUntil = sources ? undefined : laterMomentOf(listing, snapshot);
  const found = { ...(await read(snapshot, sources)), snapshot, sources, roundsUntil };
  const why = sources && whyNoReplay(sources, node, found.postgresMajors);
  if (sources === undefined || why === undefined) return { ...found, unreplayable: undefined };
  const dumped = snapshotBefore(listing.snapshots, snapshot);
  const unreplayable = { ...why, snapshot: dumped };
  if (isExact || dumped === undefined) return { ...found, unreplayable };
  const instead = withDumpOf(dumped, sources);
  return { ...(await read(dumped, instead)), snapshot: dumped, sources: instead, roundsUntil, unreplayable };
}
