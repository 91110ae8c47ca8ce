/** How the beginning and the end of a deployment change its service's definition. Pure. */

import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import { higherFloor } from '../../release/floor.ts';
import { releaseFailureKinds } from '../../rollout/record.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { enginesOf } from '../../services/databases.ts';
import { namesDuring } from '../domains/move.ts';
import { gateOf, namesOf, replaceNames, withNames } from '../domains/rules.ts';
import { withDatabaseFiles } from '../model/database-files.ts';
import {
  type Definition,
  databasesOn,
  findRelease,
  keptReleases,
  maxAttempts,
  newDefinition,
  releasesWith,
  summariseDeployment,
  unlessRemoved,
} from '../model/definition.ts';
import { jobAt, migration } from '../model/jobs.ts';
import { withRollbacks } from '../model/local-rollbacks.ts';
import { paceAfter } from '../model/pace.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { isDone, keepsTarget, mayKeepTarget } from '../model/task-rules.ts';
import { withAttemptsOf } from '../snapshots/first-attempt.ts';
import { movesAtRemoval } from '../snapshots/move/state.ts';
import { knownSettings, policyOf } from '../snapshots/pruning.ts';
import { keepsDataOn, keptDataOf } from '../snapshots/removal.ts';
import { keptAtRemoval } from '../snapshots/restore/state.ts';
import { watchAfter } from '../watch/state.ts';

const withFloorOf = ({ deployment: { floor } }: DeploymentRecord, definition: Definition): Definition =>
  floor === undefined ? definition : { ...definition, floor: higherFloor(definition.floor, floor) };

export function definitionAtBegin(stored: Definition | null, record: DeploymentRecord): Definition {
  const { action, hosts, settings, isFirst } = record.deployment;
  const before =
    (record.kind === 'straggler' ? stored : unlessRemoved(stored)) ??
    newDefinition(record.service, record.startedBy, stored);
  const next: Definition = {
    ...withFloorOf(record, before),
    running: { id: record.id, port: settings?.port ?? null, hosts, ...namesDuring(record.service, record.deployment) },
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

/** The record may have names of another service: those that it failed to take, or that were taken while it ran. */
function withOwnNames({ running, movedOut }: Definition, record: DeploymentRecord): DeploymentRecord {
  const mayDiffer = record.deployment.moves ? record.outcome !== 'committed' : movedOut !== undefined;
  return running && mayDiffer ? { ...record, deployment: replaceNames(record.deployment, running) } : record;
}

export function definitionAtEnd(before: Definition, ended: DeploymentRecord): Definition {
  const record = withOwnNames(before, ended);
  const after = withDatabaseFiles(before, afterOutcome(withFloorOf(record, before), record), record);
  const { watch: _, maintenance, ...next } = withDataHosts(before, after, record);
  if (next.removedAt !== null) {
    delete next.floor;
    const known = knownSettings(next);
    if (known) next.formerSnapshots = { repository: known.repository, ...policyOf(known) };
    delete next.snapshots;
    delete next.snapshotsOff;
  }
  if (next.removedAt !== null) {
    delete next.restore;
    delete next.move;
    Object.assign(next, keptAtRemoval(before.restore, next.keepData === true), movesAtRemoval(before.move));
  }
  if (next.restore && next.current !== null && !next.stopped) next.restore = { ...next.restore, unstarted: undefined };
  const watch = watchAfter(before, record);
  return { ...next, ...(watch && { watch }), ...(maintenance && next.domains && { maintenance }) };
}

function afterOutcome(before: Definition, record: DeploymentRecord): Definition {
  const next: Definition = {
    ...afterSharedTrials(afterJobs(before, record), record),
    running: null,
    last: summariseDeployment(record),
  };
  next.installedOn = installedAfter(before, record);
  const pace = paceAfter(before.pace, record);
  if (pace !== undefined) next.pace = pace;
  const { action, hosts, later = [], secrets, isOriginal, localRollbacks } = record.deployment;
  if (action === 'restart') return next;
  if (record.deployment.renewsLogin) return afterRenewal(next, record);
  // A rollback skips a host without starting or stopping it.
  const reached = record.tasks.filter((task) => (action === 'rollback' ? task.phase === 'committed' : isDone(task)));
  const done = new Set(reached.map(({ nodeId }) => nodeId));
  const stillMissed = before.missed.filter((nodeId) => !done.has(nodeId));
  if (record.kind === 'straggler')
    return { ...next, missed: stillMissed, attempts: countAttempts(before.attempts, record) };
  if (record.outcome !== 'committed') {
    const failed = afterFailure(next, record);
    return withNames(before, failed, failed);
  }
  if (next.adopted !== undefined && (action === 'deploy' || (action === 'secrets' && isOriginal === true)))
    next.adopted = next.adopted.map((host) => ({ ...host, deployed: true }));
  if (action === 'secrets') return afterSecrets(next, record);
  const generation = generationOfEpoch(record.epoch);
  // A host that was offline may have newer secrets than a recovered store, so only a full round confirms them.
  if (next.secrets !== undefined && (action === 'remove' || (secrets !== undefined && later.length === 0)))
    next.secrets = { revision: secrets?.revision ?? '', generation };
  if ((action === 'deploy' || action === 'rollback') && (before.localRollbacks ?? localRollbacks) !== undefined)
    next.localRollbacks = withRollbacks(before.localRollbacks, localRollbacks).map((one) => ({ ...one, ended: true }));
  Object.assign(next, databasesOn(hosts.names[0], enginesOf(record.deployment.settings), next));
  delete next.keepData;
  delete next.savedOn;
  Object.assign(next, keptDataOf(record.deployment));
  if (record.deployment.inPlace) next.inPlace = true;
  else delete next.inPlace;

  const stopped = action === 'stop' || (action === 'rollback' && before.stopped);
  const notReached = [...later, ...record.tasks.filter((task) => !isDone(task)).map(({ nodeId }) => nodeId)];
  const isSwitch = stopped !== before.stopped || (action !== 'deploy' && action !== 'rollback');
  const current = record.target.buildHash === emptyRelease ? null : record.target.buildHash;
  const previous = current === before.current ? before.previous : before.current;
  return {
    ...withNames(before, next, record.deployment),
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
  const { action, settings, later = [] } = record.deployment;
  const { dataOn = [], ...next } = after;
  const isUsers = record.kind === 'update';
  if (isUsers && record.outcome !== 'committed') return after;
  if (action === 'remove') {
    const kept = dataOn.filter((nodeId) => !isUsers || keepsDataOn(after, nodeId));
    return kept.length === 0 ? next : { ...next, dataOn: kept };
  }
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
  const next = withAttemptsOf(record, before);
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

/** A failure in a shared trial proves nothing, so the next trial must (P10). The same holds once a block is lifted. */
function afterSharedTrials(before: Definition, { target, outcome, tasks, deployment }: DeploymentRecord): Definition {
  const { runsAlone = [], ...next } = before;
  const others = runsAlone.filter((hash) => hash !== target.buildHash);
  if (outcome === 'committed') return others.length === 0 ? next : { ...next, runsAlone: others };
  const hasFailed = (deployment.blocked && deployment.overlap) || tasks.some(({ failure }) => failure?.sharedWith);
  if (!hasFailed) return before;
  return { ...next, runsAlone: [target.buildHash, ...others].slice(0, keptReleases) };
}

function afterRenewal(before: Definition, { outcome, deployment: { secrets } }: DeploymentRecord): Definition {
  if (outcome !== 'committed' || secrets === undefined) return before;
  return { ...before, renewal: { of: secrets.before, revision: secrets.revision } };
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
  let names = namesOf(before);
  for (const task of record.tasks) {
    const { nodeId, phase, direction } = task;
    const isKept = keepsTarget(record, task);
    if (isKept) attempts.set(nodeId, maxAttempts);
    else if (direction === 'back' && phase === 'rolled-back') attempts.set(nodeId, 1);
    // The release that stays may have no port of its own.
    if (isKept && names.domains === undefined) names = namesOf(record.deployment);
    // It may also rely on its protection.
    if (mayKeepTarget(record, task))
      names = namesOf({
        ...names,
        ...gateOf({
          ...before,
          running: { id: '', port: record.deployment.settings?.port ?? null, ...record.deployment },
        }),
      });
    if (before.stopped) missed.add(nodeId);
  }
  return { ...before, ...names, attempts: [...attempts], missed: [...missed] };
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
