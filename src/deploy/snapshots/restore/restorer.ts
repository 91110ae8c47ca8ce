/** Carries out the current attempt of a stored restore, and records its outcome. Any leader can repeat any attempt. */

import type { Refusal } from '../../../base/refusal.ts';
import { generationOfEpoch } from '../../../cluster/complete-recovery.ts';
import { asClusterError, ClusterError, isTransient } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { SealedSecret } from '../../../ports/services.ts';
import type { SnapshotOrder, TaskProgress, UnstartedRelease } from '../../../ports/snapshots.ts';
import { bestEffort } from '../../../rollout/attempt.ts';
import { releaseFailureKinds } from '../../../rollout/record.ts';
import { type GatherDeps, gather, inspectTimeoutMs } from '../../1-gather/gather.ts';
import { preflight } from '../../2-preflight/preflight.ts';
import { amendDefinition } from '../../5-record/amend-definition.ts';
import type { LeaderCertificates } from '../../domains/certificates/certificates.ts';
import { isOnline, readMembers, readNodes } from '../../hosts.ts';
import { asKnownRelease, findRelease, readDefinition, releasesWith } from '../../model/definition.ts';
import { staysStopped } from '../../model/task-rules.ts';
import { deliverSecrets } from '../../secrets/hosts.ts';
import type { DeployRequest } from '../../service-api.ts';
import type { TaskHost } from '../keys.ts';
import { isEntitled } from '../rules.ts';
import { orderFor, pollTask, runTask, startTask, stopTask } from '../tasks.ts';
import { advance, directionOf, isAbandoned, type Outcome, type Restoring } from './phases.ts';
import { awaitedStart, holdsRequests, isRestoring, type Restore } from './state.ts';
import { addSecrets, takeOver } from './take-over.ts';

export interface RestoreDeps extends GatherDeps {
  certificates: LeaderCertificates;
  startDeployment(request: DeployRequest): Promise<{ id: string }>;
  /** Makes the leader's loop run a round. */
  wake(): void;
}

/** What the leader keeps in memory about a restore, for one epoch. */
export interface Watch {
  epoch: number;
  /** This leader has begun the latest deployment itself. */
  hasDeployed?: true;
  progress?: TaskProgress | undefined;
  /** Since when no attempt has got anywhere, by the monotonic clock. */
  stalledSinceMs?: number | undefined;
}

/** A host may reboot. After this long the restore gives up, so that it never excludes deployments for ever, ms. */
const patienceMs = 10 * 60_000;

/** Continues until the restore ends or has to wait. Throws ClusterError if the next round should try again. */
export async function continueRestore(deps: RestoreDeps, service: string, watch: Watch, signal: AbortSignal) {
  while (!signal.aborted) {
    const { definition: stored } = await readDefinition(deps.store, service);
    if (!isRestoring(stored) || stored?.running !== null) return;
    const definition = stored as Restoring;
    const outcome = await attemptPhase(deps, definition, watch, signal).catch((thrown: unknown): Outcome => {
      const { code, message, detail } = asClusterError(thrown);
      if (code === 'stale-epoch' || signal.aborted) throw thrown;
      const mayPass = isTransient(code) || code === 'update-running';
      watch.progress = { step: `waiting: ${message}` };
      watch.stalledSinceMs ??= deps.clock.nowMs();
      if (mayPass && deps.clock.nowMs() - watch.stalledSinceMs < patienceMs) throw thrown;
      const why = detail.seen && !message.includes(detail.seen) ? `${message}: ${detail.seen}` : message;
      return { kind: mayPass ? 'lost' : 'failed', why, next: detail.next ?? '`claudecluster status`' };
    });
    Object.assign(watch, { progress: undefined, stalledSinceMs: undefined });
    if (outcome !== null) await recordOutcome(deps, definition, watch.epoch, outcome);
  }
}

/** It does nothing if that attempt has an outcome already. Throws like `amendDefinition`. */
export async function recordOutcome(deps: RestoreDeps, seen: Restoring, epoch: number, outcome: Outcome) {
  const { name: service } = seen;
  const before = seen.restore.latest;
  let after = seen;
  await amendDefinition(deps, service, epoch, (stored) => {
    after = seen;
    if (stored.restore?.latest.task !== before.task) return null;
    after = advance(stored as Restoring, outcome, deps.clock.randomId(8));
    return { definition: after };
  });
  const { id, nodeId, phase, why } = after.restore.latest;
  deps.logger.info({ service, restoreId: id, nodeId, epoch, phase, why }, 'restore has advanced');
  if (holdsRequests(seen) && !holdsRequests(after)) await deliverSites(deps, after, epoch);
  if (!isAbandoned(before, after.restore.latest)) return;
  await bestEffort(async () => {
    const host = { service, node: await onlineNode(deps, nodeId), epoch };
    await stopTask(deps, host, before.aside);
    await startTask(deps, host, deps.clock.randomId(8), { does: 'discard', aside: before.aside });
  });
}

/** Requests must not wait for the leader's next round, which repeats a failed delivery. A broken proxy stops no restore. */
async function deliverSites({ sites }: GatherDeps, { name, domains }: Restoring, epoch: number): Promise<void> {
  if (domains !== undefined) await bestEffort(() => sites.deliver(name, epoch));
}

/** Throws ClusterError 'not-found' or 'unavailable'. */
export async function onlineNode(deps: GatherDeps, nodeId: string): Promise<NodeInfo> {
  const node = (await readNodes(deps)).find((one) => one.nodeId === nodeId);
  if (node === undefined) throw new ClusterError('not-found', `${nodeId} has left the cluster`);
  if (isOnline(node)) return node;
  throw new ClusterError('unavailable', `${nodeId} is offline`, { next: `start the daemon of ${nodeId}` });
}

/** Like `orderFor`, for the service's own repository or that of `copyOf`. */
export async function readOrderFor(
  deps: GatherDeps,
  host: TaskHost,
  keys: SealedSecret,
  copyOf: string | undefined,
): Promise<Pick<SnapshotOrder, 'keys' | 'cluster' | 'nodeId'> & { of?: string }> {
  return {
    ...(await orderFor(deps, { ...host, service: copyOf ?? host.service }, keys)),
    ...(copyOf && { of: copyOf }),
  };
}

/** Returns null if it has begun a deployment. */
async function attemptPhase(deps: RestoreDeps, definition: Restoring, watch: Watch, signal: AbortSignal) {
  const { name: service, restore } = definition;
  const { phase, nodeId, generation, task: id, aside, source, snapshot, release, copyOf, isRename } = restore.latest;
  const { epoch } = watch;
  // The restore may have ended long ago, and the service may have newer data.
  if (generation !== generationOfEpoch(epoch)) return { kind: 'recovered' } satisfies Outcome;
  if (phase === 'stopping' || phase === 'starting') return deploy(deps, definition, watch);

  const node = await onlineNode(deps, nodeId);
  const place = { service, node, epoch };
  const onProgress = (progress: TaskProgress): void =>
    void Object.assign(watch, { progress, stalledSinceMs: undefined });
  try {
    const swap = (to: Restore['to'], asItIs = false) =>
      runTask(
        deps,
        place,
        id,
        { does: 'swap', aside, to, ...(asItIs && { asItIs }), ...unstartedOf(definition) },
        { onProgress, signal, timeoutMs: patienceMs },
      );
    if (phase === 'swapping') return { kind: 'done', ...(await swap(directionOf(restore.latest))) } satisfies Outcome;
    const notes: string[] = [];
    const { localSource } = restore.latest;
    if (localSource !== undefined) {
      const fetch = { does: 'fetch-local', snapshot: snapshot.id, ...localSource } as const;
      notes.push(...(await runTask(deps, place, id, fetch, { onProgress, signal })).notes);
    } else if (source === undefined) {
      // An undo has nothing to fetch. A swap to the data that the service has shows that the other still exists.
      await swap('restored', !restore.asides.find((one) => one.id === aside)?.undo);
    } else {
      const { access, sources, secretsFrom, withRelease, settings, withheld, adds, skipFailed, postgresMajor } = source;
      const fetch: SnapshotOrder & { does: 'fetch' } = {
        ...(await readOrderFor(deps, place, access.keys, copyOf)),
        does: 'fetch',
        snapshot: snapshot.id,
        ...(sources && { sources }),
        release: withRelease,
        secrets: (settings ?? adds) !== undefined,
        ...(secretsFrom && { secretsFrom }),
        ...(adds && { without: adds.without }),
        ...(withheld && { without: withheld.variables }),
        ...(skipFailed && { skipFailed }),
        ...(postgresMajor && { postgresMajor }),
        ...(isRename && { isRename }),
      };
      const fetched = await runTask(deps, place, id, fetch, { onProgress, signal });
      notes.push(...fetched.notes);
      const secrets = fetched.secrets.filter(({ name }) => !withheld?.secrets.includes(name));
      if (settings) notes.push(...(await takeOver(deps, definition, epoch, { ...fetched, secrets, settings })));
      const { releaseDamage } = fetched;
      if (settings && releaseDamage) return { kind: 'done', notes, releaseDamage } satisfies Outcome;
      const next = `deploy ${snapshot.version} again and repeat the restore, or choose another snapshot`;
      if (releaseDamage) return failureOf({ seen: releaseDamage, next });
      if (adds)
        await addSecrets(
          deps,
          definition,
          epoch,
          fetched.secrets.filter(({ name }) => adds.secrets.includes(name)),
        );
    }
    const refused = release === null ? undefined : await prepareStart(deps, definition, node, epoch, release);
    if (!refused && restore.latest.noStart) await stageSecrets(deps, place, signal);
    return refused ? failureOf(refused) : ({ kind: 'done', notes } satisfies Outcome);
  } catch (thrown) {
    const { code, message, detail } = asClusterError(thrown);
    if (isTransient(code) || code === 'stale-epoch') throw thrown;
    const status = await pollTask(deps, place, id);
    if (status.state === 'unknown') return { ...status, kind: 'interrupted' } satisfies Outcome;
    if (status.state !== 'none') throw thrown;
    return { kind: 'refused', why: message, next: detail.next ?? `check ${nodeId}` } satisfies Outcome;
  }
}

/** A swap that leaves the service with its former data keeps the release of that data. */
function unstartedOf(definition: Restoring): { unstarted?: UnstartedRelease } {
  const { phase, isReverting, noStart, release: restored } = definition.restore.latest;
  const bringsData = phase === 'swapping' && !isReverting;
  const release = bringsData ? noStart && restored : awaitedStart(definition)?.release;
  if (!release) return {};
  return { unstarted: { release, ...(definition.secrets && { secrets: definition.secrets.revision }) } };
}

/** A start would deliver them, but `run` needs them earlier. The fetch may have changed their revision. */
async function stageSecrets(deps: GatherDeps, host: TaskHost, signal: AbortSignal): Promise<void> {
  const { definition } = await readDefinition(deps.store, host.service);
  if (definition?.secrets === undefined) return;
  const members = await readMembers(deps);
  const entitled = members.some((node) => node.nodeId === host.node.nodeId && isEntitled(definition, node));
  const { revision } = definition.secrets;
  await deliverSecrets(deps, { ...host, revision, entitled, members: async () => members, signal });
}

const failureOf = ({ seen, next }: Pick<Refusal, 'seen' | 'next'>): Outcome => ({ kind: 'failed', why: seen, next });

/** A start runs no job, and after a failed trial the host returns to its stopped release. */
function requestOf({ name: service, restore: { latest } }: Restoring, action: 'stop' | 'start'): DeployRequest {
  const { id, by, release, isReverting } = latest;
  const target = action === 'start' && !isReverting && release !== null && { release };
  return { service, action, by: `${by}, for a restore`, isOperator: true, restore: id, ...target };
}

/** Throws ClusterError 'unavailable' for a refusal that may pass. */
export async function firstRefusal(deps: GatherDeps, request: DeployRequest): Promise<Refusal | undefined> {
  const [first] = preflight(await gather(deps, request, null)).refusals;
  if (first?.code !== 'no-hosts' && first?.code !== 'update-running') return first;
  throw new ClusterError('unavailable', first.seen, { next: first.next });
}

/** Records the release, and finds a reason against its start while the service still runs. */
async function prepareStart(deps: GatherDeps, definition: Restoring, node: NodeInfo, epoch: number, release: string) {
  if (findRelease(definition, release) === undefined) {
    const found = await deps
      .agents(node)
      .call(definition.name, 'inspect', { release }, { timeoutMs: inspectTimeoutMs });
    const known = { ...asKnownRelease(found), ...(node.role === 'worker' && { fromWorkers: true as const }) };
    await amendDefinition(deps, definition.name, epoch, (stored) => ({
      definition: { ...stored, releases: releasesWith(stored, known) },
    }));
  }
  const refused = await firstRefusal(deps, requestOf(definition, 'start'));
  return refused?.code === 'already-at-target' ? undefined : refused;
}

/** Begins the deployment of this attempt, or judges it after its end. */
async function deploy(deps: RestoreDeps, definition: Restoring, watch: Watch): Promise<Outcome | null> {
  const { name: service, current, restore } = definition;
  const { phase, nodeId, deployment, isReverting } = restore.latest;
  if (current === null && (phase === 'stopping' || isReverting)) return { kind: 'done' };
  // The other hosts start again without the one that has failed.
  const report = isReverting ? null : await deps.agents(await onlineNode(deps, nodeId)).call(service, 'report', {});
  if (deployment === null) {
    watch.hasDeployed = true;
    // Without the hold, a stopped service answers 503 at once.
    if (phase === 'stopping' && holdsRequests(definition)) await deliverSites(deps, definition, watch.epoch);
    const request = requestOf(definition, phase === 'stopping' ? 'stop' : 'start');
    const refused = await firstRefusal(deps, request);
    if (refused === undefined) return deps.startDeployment(request).then(() => null);
    if (refused.code !== 'already-at-target') return failureOf(refused);
  }
  const record = deployment === null ? null : await deps.journalOf(service).get(deployment);
  const failure = (report && record?.tasks.find((task) => task.nodeId === nodeId)?.failure) ?? record?.failure;
  const next = `see \`claudecluster logs ${service}\``;
  if (failure) {
    // A power cut of the only server looks like a crash of the release.
    const isFinal = failure.kind === 'operator' || (watch.hasDeployed && releaseFailureKinds.includes(failure.kind));
    const what = `${service} ${record?.target.version} did not ${phase === 'stopping' ? 'stop' : 'start'}`;
    const why = `${what} on ${failure.nodeId}: ${failure.seen}`;
    const remedy = !releaseFailureKinds.includes(failure.kind) && { remedy: failure.next };
    return { kind: isFinal ? 'failed' : 'interrupted', why, next, ...remedy };
  }
  if (report === null) return { kind: 'done' };
  const { state, reason } = report;
  if (phase === 'stopping' ? staysStopped(report) || state === 'absent' : state === 'healthy') return { kind: 'done' };
  const why = `${service} is ${state} on ${nodeId}${reason && ` (${reason})`}`;
  if (phase === 'starting' && state === 'starting') throw new ClusterError('unavailable', why, { next });
  return { kind: 'interrupted', why, next };
}
