/** Describes services for clients, from their definitions and the heartbeats. No host is asked. */

import { keys } from '../../base/store-keys.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { crashCounting } from '../../ports/services.ts';
import { parseRecord } from '../../rollout/journal/stored-record.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { dataNotes, dataViewOf } from '../2-preflight/data-notes.ts';
import { formatNotes } from '../2-preflight/format.ts';
import { systemNotes } from '../2-preflight/host-system.ts';
import { floorNotes } from '../2-preflight/one-way.ts';
import { awaitedAction } from '../4-plan/plan-one-way.ts';
import { unplacedOf } from '../7-reconcile/former-hosts.ts';
import { damageNotes } from '../7-reconcile/repair.ts';
import { reportedOutages } from '../7-reconcile/unblock.ts';
import type { Assignments } from '../assignments/stored.ts';
import { processNotes, singletonViews } from '../assignments/views.ts';
import { readBuilds } from '../builds/stored.ts';
import { addressesOf } from '../domains/addresses.ts';
import { redirectNotes } from '../domains/former-targets.ts';
import { hostsOf } from '../domains/plan-sites.ts';
import { missingTargets } from '../domains/targets.ts';
import { keptDomainNotes, proxyNotes } from '../domains/views.ts';
import { hasInstance, isOnline, readMembers, summaryOf } from '../hosts.ts';
import { adoptionNotes, manageable, scopeOf } from '../model/adopted.ts';
import { dataChangesOf } from '../model/data-changes.ts';
import { type Definition, findRelease, refOf, summariseDeployment } from '../model/definition.ts';
import { answerAdvice } from '../model/jobs.ts';
import { isRolledBackLocally, localRollbackNotes } from '../model/local-rollbacks.ts';
import { singletonsOf, summarisedWeb } from '../model/processes.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { nameSome } from '../model/task-rules.ts';
import { viewSchedules } from '../schedules/views.ts';
import type { InstanceView, ServiceDetail, ServiceReleaseRow, ServiceView } from '../service-api.ts';
import { awaitsFirstStart, isMoving, isPaused, moveNotes } from '../snapshots/move/state.ts';
import { viewMove } from '../snapshots/move/views.ts';
import { awaitedCopyOf, copiedDataNotes } from '../snapshots/restore/copied-data.ts';
import { awaitedStart, awaitsResume, isRestoring, pruningWaits, restoreNotes } from '../snapshots/restore/state.ts';
import { roundsNotes } from '../snapshots/rounds/plan.ts';
import { viewSnapshots } from '../snapshots/views.ts';
import { awaitsRetry, watchedUntil } from '../watch/state.ts';
import { whyNoRollback } from '../watch/watcher.ts';
import { databaseUrlNotes } from './database-notes.ts';
import { viewMembers } from './quorum-view.ts';

export async function listServices(deps: GatherDeps): Promise<ServiceView[]> {
  const definitions = (await deps.definitions()).filter(({ removedAt }) => removedAt === null);
  const members = definitions.length === 0 ? [] : await readMembers(deps);
  const [assignments, schedules, snapshots] = await Promise.all([
    readAssignments(deps, definitions),
    viewSchedules(deps, definitions),
    viewSnapshots(deps, definitions, members),
  ]);
  return Promise.all(
    definitions.map(async (one, at) => ({
      ...viewOf(
        one,
        members,
        one.running === null ? null : await deps.journalOf(one.name).current(),
        assignments,
        definitions,
        await keptDomainNotes(deps, one, members),
      ),
      ...schedules[at],
      ...snapshots[at],
      ...viewMove(one, deps.clock.wallIso()),
    })),
  );
}

async function readAssignments(deps: GatherDeps, definitions: Definition[]): Promise<Map<string, Assignments>> {
  const hasSingletons = (one: Definition): boolean => singletonsOf(findRelease(one, one.current)?.settings).length > 0;
  return definitions.some(hasSingletons) ? deps.assignments() : new Map();
}

export async function showService(deps: GatherDeps, definition: Definition): Promise<ServiceDetail> {
  const { name, current, previous } = definition;
  const journal = deps.journalOf(name);
  const [members, running, blocked] = await Promise.all([readMembers(deps), journal.current(), journal.quarantined()]);
  const ended = (await deps.store.list(keys.journalOf(name).updates, { descending: true })).map(({ value }) =>
    parseRecord<DeploymentRecord>(value),
  );
  const records = running === null || ended.some(({ id }) => id === running.id) ? ended : [running, ...ended];
  const releases = definition.releases.map(({ version }): ServiceReleaseRow => {
    const { buildHash } = version;
    const entry = blocked.find((one) => one.buildHash === buildHash);
    const last = records.find(({ kind, target }) => kind === 'update' && target.buildHash === buildHash);
    return {
      ...refOf(version),
      role: buildHash === current ? 'current' : buildHash === previous ? 'previous' : 'other',
      blocked: entry === undefined ? null : { why: entry.why, at: entry.at },
      failure: entry?.evidence ?? last?.failure ?? null,
    };
  });
  const assignments = await readAssignments(deps, [definition]);
  const [all, domainNotes] = await Promise.all([deps.definitions(), keptDomainNotes(deps, definition, members)]);
  const view = {
    ...viewOf(definition, members, running, assignments, all, domainNotes),
    ...(await viewSchedules(deps, [definition]))[0],
    ...(await viewSnapshots(deps, [definition], members))[0],
    ...viewMove(definition, deps.clock.wallIso()),
  };
  const buildHosts = [...new Set((await readBuilds(deps.store, name)).builds.tickets.map(({ nodeId }) => nodeId))];
  return {
    ...view,
    releases,
    deployments: records.map((one) => ({ ...summariseDeployment(one), ...(awaitedAction(one) && { paused: true }) })),
    ...(view.dataChange && { dataChanges: dataChangesOf(definition) }),
    ...(buildHosts.length > 0 && { buildHosts }),
  };
}

export function viewOf(
  definition: Definition,
  members: NodeInfo[],
  running: DeploymentRecord | null,
  assignments?: Map<string, Assignments>,
  all?: Definition[],
  domainNotes: string[] = [],
): ServiceView {
  const missing = all === undefined ? [] : missingTargets(definition, all, members);
  const { name, stopped, last, maintenance } = definition;
  const { byData: _, ...hosts } = definition.hosts;
  const data = dataViewOf(definition, members);
  const until = watchedUntil(definition);
  const [dataChange] = dataChangesOf(definition);
  const awaited = awaitedStart(definition);
  const waitsAsCopyOf = awaitedCopyOf(definition);
  const savedElsewhere = definition.restore?.otherClusters?.saved;
  const awaits = running ? awaitedAction(running) : definition.unanswered && 'answer';
  const current = findRelease(definition, definition.current);
  const { image, data: dataPaths } = (current ?? definition.releases[0])?.settings ?? {};
  const included = new Set(manageable(scopeOf(definition), members));
  const singletons = singletonViews(definition, members, assignments?.get(name));
  const notes = [
    ...restoreNotes(definition),
    ...copiedDataNotes(definition),
    ...roundsNotes(definition, members),
    ...moveNotes(
      definition,
      members.some((node) => summaryOf(node, name)?.state === 'healthy'),
    ),
    ...dataNotes(definition, members),
    ...processNotes(definition, members, singletons),
    ...adoptionNotes(scopeOf(definition), members),
    ...formatNotes(definition, members),
    ...systemNotes(definition, [...included]),
    ...localRollbackNotes(definition, members),
    ...databaseUrlNotes(definition, members),
    ...damageNotes(definition, members),
    ...proxyNotes(definition, members),
    ...redirectNotes(definition, members),
    ...domainNotes,
    ...(running === null && !isMoving(definition)
      ? [...floorNotes(definition, members), ...notesOf(definition, members)]
      : []),
  ];
  const { members: roles, quorum } = viewMembers(definition, members, running);
  const inFlight = running?.tasks.filter(({ phase }) => phase === 'draining' || phase === 'activating');
  const changing = new Set(inFlight?.map(({ nodeId }) => nodeId));
  const isPlaced = (node: NodeInfo): boolean =>
    (current !== undefined || running !== null) && included.has(node) && matchesPlacement(hosts, node);
  return {
    name,
    release: current === undefined ? null : refOf(current.version),
    hosts,
    ...(data && { data }),
    ...addressesOf(name, definition, hostsOf(definition, members)),
    ...(current?.settings.uses && { uses: current.settings.uses }),
    ...(missing.length > 0 && { missingTargets: missing }),
    ...(current?.settings.packages && { packages: current.settings.packages }),
    ...(image && { image }),
    ...(dataPaths && { dataPaths }),
    stopped,
    ...(maintenance && { maintenance }),
    ...(definition.floor && { minimumVersion: definition.floor }),
    ...(until && { watchedUntil: until }),
    ...(until && whyNoRollback(definition) && { watchOnlyNotifies: true }),
    ...(quorum && { quorum }),
    nodes: members
      .filter((node) => (hasInstance(node, name) && !summaryOf(node, name)?.sealed) || isPlaced(node))
      .map((node) => {
        const member = roles.get(node.nodeId);
        const unplaced = unplacedOf(definition, node);
        const isChanging = changing.has(node.nodeId) && { changing: true as const };
        const instance = instanceOf(definition, node);
        const isBetween = isPaused(definition) && ['stopped', 'absent'].includes(instance.state);
        return {
          ...instance,
          ...(isBetween && { reason: 'paused by its move' }),
          ...isChanging,
          ...(unplaced && { unplaced }),
          ...(member && { member }),
        };
      }),
    deployment: running === null ? last : summariseDeployment(running),
    ...(dataChange && { dataChange }),
    ...(awaits && { awaits }),
    ...(singletons.length > 0 && { singletons }),
    ...(definition.restore && {
      restore: {
        phase: definition.restore.latest.phase,
        isRunning: isRestoring(definition),
        awaitsResume: awaitsResume(definition),
        ...(pruningWaits(definition) && { pruningWaits: true }),
        ...(awaited && { awaitsStartOn: awaited.nodeId }),
        ...(waitsAsCopyOf && { waitsAsCopyOf }),
        ...(savedElsewhere && { savedElsewhere }),
      },
    }),
    ...(notes.length > 0 ? { notes } : {}),
  };
}

/** Returns what is left to do between deployments. */
function notesOf(definition: Definition, members: NodeInfo[]): string[] {
  const { name, current, hosts, unanswered, afterCommandDue, secrets, stopped } = definition;
  const notes = definition.watch?.note === undefined ? [] : [definition.watch.note];
  const unreached = members.filter((node) => definition.missed.includes(node.nodeId) && !isOnline(node));
  if (stopped && unreached.length > 0)
    notes.push(
      `it may still run on ${nameSome(unreached.map(({ nodeId }) => nodeId))}, which the stop has not reached`,
    );
  if (awaitsRetry(definition))
    notes.push('the leader retries the automatic rollback; to keep this release, deploy it with --ignore-errors');
  if (unanswered !== undefined) notes.push(`deployments wait for an answer: ${answerAdvice(name, unanswered.nodeId)}`);
  if (afterCommandDue === current)
    notes.push('the afterCommand has not succeeded; deploy the same release again to run it');
  if (current !== null && !hosts.byData && !members.some((node) => matchesPlacement(hosts, node)))
    notes.push('no node matches `hosts`, so the last hosts keep the service');
  const outage = reportedOutages(name, members).find(({ updateId }) => updateId === definition.last?.id);
  if (outage !== undefined && definition.last?.outcome !== 'committed')
    notes.push(`a dependency was probably down when the last deployment failed on ${outage.nodeId}; deploy again`);
  const other = members
    .filter((node) => hasInstance(node, name) && !summaryOf(node, name)?.sealed)
    .filter((node) => (summaryOf(node, name)?.secrets ?? '') !== secrets?.revision)
    .map(({ nodeId }) => nodeId);
  if (secrets !== undefined && !stopped && other.length > 0)
    notes.push(
      `the secrets on ${nameSome(other)} differ from the stored ones; \`claudecluster start ${name}\` installs those`,
    );
  return notes;
}

function instanceOf(definition: Definition, node: NodeInfo): InstanceView {
  const { nodeId, address } = node;
  const summary = summaryOf(node, definition.name);
  if (summary === undefined || !hasInstance(node, definition.name)) {
    const [state, reason] = isOnline(node)
      ? (['absent', awaitsFirstStart(definition, nodeId) ? 'stopped since its move' : 'not deployed yet'] as const)
      : (['offline', 'the node is offline'] as const);
    return { nodeId, healthy: false, state, url: null, reason, release: null, onTrial: false };
  }
  const {
    state,
    port,
    release,
    version,
    reason = state,
    onTrial = false,
    adopted,
    restarts = 0,
    lastCrash = '',
    damaged,
    damage = '',
    processes,
  } = summary;
  const { settings } = findRelease(definition, release) ?? {};
  // Only the proxy reaches the port that an installed host has assigned.
  const isInternal = node.host !== undefined && settings?.domain !== undefined && settings.port === null;
  return {
    nodeId,
    healthy: state === 'healthy',
    state,
    url:
      port === undefined || isInternal || summarisedWeb(summary) === 'absent'
        ? null
        : `http://${address.replace(/:\d+$/, '')}:${port}`,
    reason: state === 'healthy' ? '' : reason,
    release: { buildHash: release, version, gitCommit: findRelease(definition, release)?.version.gitCommit ?? '' },
    onTrial,
    ...(processes && { processes }),
    ...(summary.site?.problem && { proxyProblem: summary.site.problem }),
    ...(summary.site?.fault && { proxyFault: summary.site.fault }),
    ...(summary.errors && { errors: summary.errors }),
    ...(summary.databaseDown && { databaseDown: summary.databaseDown }),
    ...(summary.redisDown && { redisDown: summary.redisDown }),
    ...(summary.databaseLog && { databaseLog: summary.databaseLog }),
    ...(summary.collationChanged && { collationChanged: summary.collationChanged }),
    ...(summary.databaseOutdated && { databaseOutdated: summary.databaseOutdated }),
    ...(summary.missingData && { missingData: summary.missingData }),
    ...(summary.overlayData && { overlayData: summary.overlayData }),
    ...(summary.dataFault && { dataFault: summary.dataFault }),
    ...(summary.writeDenied && { writeDenied: true }),
    ...(summary.memoryKill && { memoryKill: summary.memoryKill }),
    ...(summary.exposed && { exposed: true }),
    ...(summary.oldProcess && { oldProcess: summary.oldProcess }),
    ...(summary.openPorts && { openPorts: summary.openPorts }),
    ...(restarts > 0 && { restarts, lastCrash }),
    ...(restarts >= crashCounting.loop && state !== 'stopped' && { crashLoop: true }),
    ...(damaged !== undefined && { damaged, damage }),
    ...(adopted === undefined ? {} : { adopted }),
    ...(isRolledBackLocally(definition, node) && { rolledBackLocally: true }),
  };
}
