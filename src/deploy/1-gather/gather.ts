/** Gathers everything that the plan of a deployment depends on into one plain value. It changes nothing. */

import pMap from 'p-map';
import { isBuildHash } from '../../base/build-hash.ts';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { asClusterError, isTransient } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Labels } from '../../ports/services.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { enginesOf } from '../../services/databases.ts';
import { manifestVariables } from '../../services/manifest-variables.ts';
import { type HostFacts, type JobStatus, maxCompared } from '../../services/messages.ts';
import { fixedPortsOf, matchesPlacement } from '../../services/spec.ts';
import { bringsNewFields } from '../2-preflight/format.ts';
import { findBusyHosts } from '../3-observe/observe-requests.ts';
import { checkOwnUpdate, type ServiceJournal } from '../5-record/service-journal.ts';
import type { Assignments } from '../assignments/stored.ts';
import type { Sites } from '../domains/ports.ts';
import { mayClosePorts } from '../domains/public-ports.ts';
import {
  concurrency,
  type DeploymentsDeps,
  hasInstance,
  isOnline,
  pollReports,
  readMembers,
  summaryOf,
} from '../hosts.ts';
import {
  asKnownRelease,
  type Definition,
  findRelease,
  type KnownRelease,
  noRelease,
  readDefinition,
  unlessRemoved,
} from '../model/definition.ts';
import { migration } from '../model/jobs.ts';
import { singletonsOf } from '../model/processes.ts';
import { withFreshMembers } from '../quorum/ask.ts';
import { gatherRehearsal } from '../rehearsal/gather.ts';
import type { ScheduleRecord } from '../schedules/record.ts';
import { findHiddenChanges } from '../secrets/hidden-variables.ts';
import { findNewerSecrets } from '../secrets/recovered.ts';
import { newestRevision } from '../secrets/renewal.ts';
import { changeSecrets, readSecrets, type SecretSet } from '../secrets/sets.ts';
import type { DeployRequest } from '../service-api.ts';
import type { createDueTimes } from '../snapshots/due.ts';
import { openAttempts } from '../snapshots/first-attempt.ts';
import { questionAboutCopies } from '../snapshots/plan-local-copies.ts';
import { omittedStart, refuseDuringRestore } from '../snapshots/restore/state.ts';
import type { HostRecord } from '../snapshots/stored.ts';
import { changesRelease, type DeployInput, isUsersDeploy, judgesRequests, startsRestored } from './input.ts';
import { keptOn, nextLayoutOn } from './left-data.ts';
import { withPlacement } from './placement.ts';

export interface GatherDeps extends DeploymentsDeps {
  definitions(): Promise<Definition[]>;
  labels(): Promise<Map<string, Labels>>;
  assignments(): Promise<Map<string, Assignments>>;
  /** By SERVICE/SCHEDULE. */
  schedules(): Promise<Map<string, ScheduleRecord>>;
  /** By SERVICE/NODE. */
  snapshots(): Promise<Map<string, HostRecord>>;
  snapshotTimes: ReturnType<typeof createDueTimes>;
  journalOf(name: string): ServiceJournal;
  sites: Sites;
}

/** Time to hash a large release on a slow disk, ms. */
export const inspectTimeoutMs = 120_000;
const factsTimeoutMs = 15_000;
/** A first probe for images starts three programs, which a slow host needs this time for, ms. */
const probeTimeoutMs = 30_000;
/** The leader asks about a straggler every few seconds. A failed probe is repeated only this often for it, ms. */
const stragglerProbeMs = 60_000;
const maxSources = 3;

/** @param unbuilt stands in for the upload of a release that a host has yet to build, or for the hosts after a move */
export async function gather(
  deps: GatherDeps,
  request: DeployRequest,
  stragglers: DeployInput['stragglers'],
  unbuilt?: Pick<DeployInput, 'target' | 'hosts' | 'sources'>,
): Promise<DeployInput> {
  const { service } = request;
  const journal = deps.journalOf(service);
  // The record is read first: if it has ended, the definition already has its result.
  const running = await journal.current();
  const [members, stored, all] = await Promise.all([
    readMembers(deps),
    readDefinition(deps.store, service),
    deps.definitions(),
  ]);
  const definition = stragglers === null ? unlessRemoved(stored.definition) : stored.definition;
  const isUsersStart = request.action === 'start' && stragglers === null && request.restore === undefined;
  const input: DeployInput = {
    request: isUsersStart ? { ...request, ...omittedStart(definition) } : request,
    stragglers,
    self: deps.selfNodeId,
    members,
    definition,
    tombstone: definition === null ? stored.definition : null,
    running,
    others: all.filter(({ name, removedAt }) => name !== service && removedAt === null),
    target: noRelease,
    hosts: definition?.hosts ?? { names: [], roles: [] },
    secrets: null,
    unansweredJob: null,
    firstAttempts: openAttempts(definition, deps.clock.wallIso()),
    blocked: null,
    unblocks: [],
    reports: new Map(),
    facts: new Map(),
    sources: [],
    obstacles: [...refuseDuringRestore(definition, request.restore), ...refuseCaller(request, definition)],
  };
  if (input.obstacles.length > 0) return input;
  const repeats = request.options?.answer !== undefined && !request.release;
  const found = unbuilt ?? (isUsersDeploy(input) && !repeats ? await inspectUpload(deps, input) : chooseRelease(input));
  if ('code' in found) return { ...input, obstacles: [found] };
  if (bringsNewFields(request.action, found.target.settings)) {
    const { refusals } = await checkOwnUpdate(deps.store, true);
    if (refusals.length > 0) return { ...input, obstacles: refusals };
  }
  input.secrets = await chooseSecrets(deps, input, stored.definition, unbuilt ? 'build' : 'hosts');
  if (isUsersDeploy(input)) input.unansweredJob = await askAboutJob(deps, input);
  for (const { buildHash } of request.action === 'secrets' ? await journal.quarantined() : [])
    input.unblocks.push(findRelease(definition, buildHash)?.version.version ?? buildHash.slice(0, 12));
  if (singletonsOf(found.target.settings).length > 0) input.assignments = (await deps.assignments()).get(service);
  const blocked = await journal.quarantine(found.target.version.buildHash);
  const placed = withPlacement({ ...input, ...found, blocked });
  const asked = await withFreshMembers(deps, await askHosts(deps, placed));
  if (isUsersDeploy(asked) && asked.target.settings.rehearse && !unbuilt)
    asked.rehearsal = await gatherRehearsal(deps, asked);
  asked.hiddenChanges = await findHiddenChanges(deps, asked, asked.comparison?.spec);
  return { ...asked, newerSecrets: await findNewerSecrets(deps, asked) };
}

/** A change of secrets gets a new revision. Every other deployment has the committed one, and a build the newest. */
async function chooseSecrets(
  { store, clock }: GatherDeps,
  input: DeployInput,
  stored: Definition | null,
  receiver: 'build' | 'hosts',
): Promise<SecretSet | null> {
  const { service, action, by, options, secrets: change = { set: [], remove: [] } } = input.request;
  const committed = stored?.secrets;
  if (action === 'secrets') {
    const before = await readSecrets(store, service, newestRevision(stored));
    const revision = clock.randomId(16);
    if (options?.acceptOld && change.set.length + change.remove.length === 0) return { ...before, revision };
    return changeSecrets(before, change, { service, revision, by, at: clock.wallIso() });
  }
  if (committed === undefined || action === 'stop' || action === 'remove') return null;
  return readSecrets(store, service, receiver === 'build' ? newestRevision(stored) : committed.revision);
}

async function askAboutJob(deps: GatherDeps, { definition, members }: DeployInput): Promise<JobStatus | null> {
  const { updateId = '', nodeId } = definition?.unanswered ?? {};
  const node = members.find((one) => one.nodeId === nodeId && isOnline(one));
  if (definition === null || node === undefined) return null;
  return deps
    .agents(node)
    .call(definition.name, 'job', { updateId, kind: migration }, { timeoutMs: factsTimeoutMs })
    .catch(() => null);
}

function refuseCaller(
  { service, action, options, isOperator = false }: DeployRequest,
  definition: Definition | null,
): Refusal[] {
  const deny = (seen: string, what: string): Refusal[] => [
    refusal('denied', null, seen, 'an operator', `ask an operator to ${what}`),
  ];
  if (!isOperator) {
    if (action === 'remove')
      return deny('only operators remove services', `run \`claudecluster services remove ${service}\``);
    if (options?.takeDomain)
      return deny('only operators move domains', `run ${deployCommand(service, '--take-domain')}`);
    if (action === 'secrets') return deny('only operators change secrets', 'run `claudecluster secrets`');
    if (definition?.adopted?.some(({ asRoot }) => asRoot))
      return deny(`only operators change ${service}, because its code runs as root`, 'make this change');
  }
  // An answer that stays in a script must not decide a future question.
  if (options?.answer !== undefined && (action !== 'deploy' || definition?.unanswered === undefined)) {
    const seen = `${service} has no releaseCommand with an unknown result`;
    const next = `run ${deployCommand(service)} without an answer`;
    return [refusal('no-question', null, seen, 'a question to answer', next)];
  }
  if (definition !== null || ((action === 'deploy' || action === 'secrets') && isOperator)) return [];
  const next =
    action === 'deploy'
      ? `ask an operator to run \`claudecluster services create ${service}\``
      : '`claudecluster services` lists the services';
  return [refusal('not-created', null, `there is no service ${service}`, 'an existing service', next)];
}

async function inspectUpload(
  deps: GatherDeps,
  { request, members, self, definition }: DeployInput,
): Promise<Pick<DeployInput, 'target' | 'comparison' | 'hosts' | 'sources'> | Refusal> {
  const { service, release = '' } = request;
  const invalid = (seen: string, next = `upload it again with ${deployCommand(service)}`): Refusal =>
    refusal('release-invalid', self, seen, `a verified release of ${service}`, next);
  const leader = members.find(({ nodeId }) => nodeId === self);
  if (!isBuildHash(release) || leader === undefined) return invalid('the request names no release on the leader');
  // The latest release may have failed, and still be on the hosts.
  const onHosts = [
    definition?.current,
    definition?.releases[0]?.version.buildHash,
    ...members.map((node) => summaryOf(node, service)?.release),
  ].filter((hash): hash is string => isBuildHash(hash) && hash !== emptyRelease && hash !== release);
  const asked = { release, compareWith: [...new Set(onHosts)].slice(0, maxCompared), withRepair: true as const };
  try {
    const found = await deps.agents(leader).call(service, 'inspect', asked, { timeoutMs: inspectTimeoutMs });
    if (found.spec.name !== service) return invalid(`a release of ${found.spec.name}`);
    return { target: asKnownRelease(found), comparison: found, hosts: found.spec.hosts, sources: [self] };
  } catch (thrown) {
    const error = asClusterError(thrown);
    if (isTransient(error.code)) throw error;
    return invalid(error.message, error.detail.next);
  }
}

/** Chooses the target among the releases that the definition knows. */
function chooseRelease(input: DeployInput): { target: KnownRelease; hosts?: DeployInput['hosts'] } | Refusal {
  const {
    definition,
    request: { action, service, release = '' },
  } = input;
  if (action === 'remove' || definition === null) return { target: noRelease };
  const none = (seen: string): Refusal =>
    refusal(
      'no-way-back',
      null,
      seen,
      'a release that was deployed before',
      `\`claudecluster services show ${service}\` lists its releases, and ${deployCommand(service)} adds one`,
    );
  if (isUsersDeploy(input) && definition.unanswered !== undefined) {
    const target = findRelease(definition, definition.unanswered.release);
    return target === undefined
      ? none('the stopped release is no longer known')
      : { target, hosts: definition.unanswered.hosts };
  }
  const current = findRelease(definition, startsRestored(input.request) ? release : definition.current);
  if (action === 'secrets') return { target: current ?? noRelease };
  if (current === undefined) return none(`${service} has no committed release`);
  if (action !== 'rollback') return { target: current };
  const previous = findRelease(definition, definition.previous);
  if (release === '') {
    // After an aborted deployment, the release before it is still the current one.
    const latest = definition.releases[0]?.version.buildHash;
    const isPartial =
      latest !== definition.current &&
      input.members.some(
        (node) => summaryOf(node, service)?.release === latest && summaryOf(node, service)?.onTrial !== true,
      );
    const target = isPartial ? current : previous;
    return target === undefined ? none(`${service} has no previous release`) : { target };
  }
  const named = definition.releases.filter(({ version }) => version.version === release);
  const found =
    named.length > 0 || release.length < 4
      ? named
      : definition.releases.filter(({ version }) => version.buildHash.startsWith(release));
  const [target, ...more] = found.length > 1 ? found.filter((one) => one !== current) : found;
  if (target === undefined) return none(`${service} has no release ${JSON.stringify(release.slice(0, 64))}`);
  if (more.length === 0) return { target };
  const seen = `${release} matches ${found.map(({ version }) => version.buildHash.slice(0, 12)).join(', ')}`;
  return refusal('no-way-back', null, seen, 'one release', `name its hash: \`claudecluster rollback ${service} HASH\``);
}

async function askHosts(deps: GatherDeps, input: DeployInput): Promise<DeployInput> {
  const {
    request: { service, action },
    target,
    hosts,
    definition,
    stragglers,
  } = input;
  const hash = target.version.buildHash;
  const online = input.members.filter(isOnline);
  const isHost = (node: NodeInfo): boolean =>
    stragglers?.has(node.nodeId) ??
    (hasInstance(node, service) ||
      // A retirement that is not committed may still roll back.
      summaryOf(node, service)?.onTrial === true ||
      // A former host still has its data.
      (action === 'remove' && summaryOf(node, service) !== undefined) ||
      matchesPlacement(hosts, node) ||
      (definition !== null && matchesPlacement(definition.hosts, node)));
  const running = online.filter((node) => summaryOf(node, service)?.release === hash);
  // If no host runs the release, one that has moved on may still have it on disk.
  const current = online.filter((node) => hasInstance(node, service));
  const holders = (running.length > 0 ? running : current).slice(0, maxSources);
  const asked = online.filter((node) => isHost(node) || holders.includes(node) || node.nodeId === input.self);
  const { reports } = await pollReports(deps, service, asked);
  // Former hosts are asked only as the last source.
  if (input.sources.length === 0 && ![...reports.values()].some(({ staged }) => staged.includes(hash))) {
    const isFormer = (node: NodeInfo): boolean => !asked.includes(node) && summaryOf(node, service) !== undefined;
    const former = online.filter(isFormer).slice(0, maxSources);
    for (const [nodeId, report] of (await pollReports(deps, service, former)).reports) reports.set(nodeId, report);
    asked.push(...former);
  }
  const requires = target.settings.requires.filter((name) => !input.secrets?.secrets.some((one) => one.name === name));
  const { packages, image, network } = target.settings;
  const ports = fixedPortsOf(target.settings);
  // The answer shows whether the environment file sets it too.
  requires.push(...enginesOf(target.settings).map(({ urlVariable }) => urlVariable));
  const optional = {
    ...((input.domains ?? target.settings.uses) && { withProxy: true }),
    ...(mayClosePorts(input) && { withReachablePorts: true }),
    ...(packages && { packages }),
    ...questionAboutCopies(input),
    ...(input.comparison && {
      envNames: [...new Set(manifestVariables(input.comparison.spec).map(({ name }) => name))],
    }),
    ...(changesRelease(input) && { replacedBy: hash }),
    ...(changesRelease(input) && ports.length > 0 && !input.definition?.adopted && { ports }),
    ...(image && {
      withImage: {
        retryAfterMs: stragglers === null ? 0 : stragglerProbeMs,
        ...(network && { network: true as const }),
      },
    }),
  };
  const timeoutMs = image ? probeTimeoutMs : factsTimeoutMs;
  const request = { requires, withData: action === 'remove', ...optional };
  const facts = new Map<string, HostFacts>();
  const readFacts = async (node: NodeInfo): Promise<void> => {
    try {
      const nextData = nextLayoutOn(input, node);
      const own = { ...request, ...(nextData && { nextData }), nextKept: keptOn(input, node) };
      facts.set(node.nodeId, await deps.agents(node).call(service, 'facts', own, { timeoutMs }));
    } catch (thrown) {
      // The host checks the same before it starts the release, so one host cannot block a fix here.
      deps.logger.warn(
        { service, nodeId: node.nodeId, err: asClusterError(thrown).toJSON() },
        'host not checked before the deployment',
      );
    }
  };
  if (action !== 'stop')
    await pMap(
      asked.filter((node) => isHost(node) && reports.has(node.nodeId)),
      readFacts,
      { concurrency },
    );
  const onDisk = asked.map(({ nodeId }) => nodeId).filter((nodeId) => reports.get(nodeId)?.staged.includes(hash));
  const busy = judgesRequests(input) ? await findBusyHosts(deps, service, asked, reports) : [];
  const sources = [...new Set([...input.sources, ...onDisk])].slice(0, maxSources);
  return { ...input, reports, facts, busy, sources };
}
