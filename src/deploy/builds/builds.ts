/**
 * The leader's part of a build (design/hosts.md). `admitBuild` checks the request like a deployment (plan-build.ts),
 * and names a release to reuse or a host. The client runs the build on that host. `finishBuild` then fetches the
 * release, checks it, and records it (stored.ts), so that an ordinary deployment can follow.
 */

import { refusal, refusedBy } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { asClusterError, ClusterError, isTransient } from '../../errors.ts';
import type { BuildAdmission, BuildTicket } from '../../ports/builds.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { defaultRolloutOptions } from '../../rollout/record.ts';
import type { ServiceRelease } from '../../services/messages.ts';
import { type GatherDeps, gather, inspectTimeoutMs } from '../1-gather/gather.ts';
import { isOnline, pollReports, readNodes, summaryOf } from '../hosts.ts';
import { findHiddenChanges } from '../secrets/hidden-variables.ts';
import { deliverSecrets } from '../secrets/hosts.ts';
import { acceptingOptions } from '../service-api.ts';
import type { AdmitRequest, FinishedBuild, LocalAdmitRequest } from './api.ts';
import { type BuildPlan, noBuildHost, planBuild, refuseUnbuilt, specDigest, unbuiltRelease } from './plan-build.ts';
import { type Builds, changeBuilds, notesToKeep, readBuilds, type StoredResult, type StoredTicket } from './stored.ts';

/** How many hosts are asked to build, and how many whether they have a release (P12). */
const maxBuildHosts = 5;
const maxHolders = 8;

/** Throws ClusterError 'refused' if a deployment of the release would be refused, or if no host takes the build. */
export async function admitBuild(deps: GatherDeps, request: AdmitRequest): Promise<BuildAdmission> {
  const { spec, source, takeDomain = false, isOperator = false, isOlderClient } = request;
  const service = spec.name;
  // Only the registry knows what a tag means now. An unchanged image gives the same release again, so its block holds.
  const rebuild = request.rebuild === true || request.recipe.image !== undefined;
  const epoch = await ownEpoch(deps);
  const unbuilt = { target: unbuiltRelease(request, ''), hosts: spec.hosts, sources: [deps.selfNodeId] };
  const deploy = { service, action: 'deploy', release: source, by: '', isOperator, options: { takeDomain } } as const;
  const input = await gather(deps, { ...deploy, ...(isOlderClient && { isOlderClient }) }, null, unbuilt);
  input.hiddenChanges = await findHiddenChanges(deps, input, spec);
  const { results, tickets } = (await readBuilds(deps.store, service)).builds;
  const plan = planBuild(request, input, tickets[0]?.nodeId);
  if (Array.isArray(plan)) throw refusedBy({ refusals: plan });

  const earlier = rebuild ? undefined : results.find(({ key }) => key === plan.key);
  if (earlier !== undefined) {
    if (await bringToLeader(deps, service, earlier))
      return {
        reuse: { release: earlier.release, builtAt: earlier.builtAt, ...(earlier.notes && { notes: earlier.notes }) },
      };
    await refuseBlocked(deps, plan, earlier);
  }
  if (plan.refusals.length > 0) throw refusedBy(plan);

  const ticket = await prepareOnHost(deps, plan, epoch, input.members);
  const { id, node } = ticket;
  const stored = { id, key: plan.key, nodeId: node.nodeId, spec: specDigest(plan.order.spec), rebuild };
  await change(deps, service, epoch, (builds) => ({ ...builds, tickets: [stored, ...builds.tickets] }));
  deps.logger.info({ service, nodeId: node.nodeId, source, epoch }, 'build admitted');
  return { ticket };
}

/**
 * Throws ClusterError 'refused' if a deployment would be refused whatever the client builds. It changes nothing. The
 * flags that accept something are left to the plan that follows.
 */
export async function checkLocalBuild(deps: GatherDeps, request: LocalAdmitRequest): Promise<void> {
  const { spec, source, takeDomain = false, isOperator = false } = request;
  const unbuilt = { target: unbuiltRelease(request), hosts: spec.hosts, sources: [deps.selfNodeId] };
  const options = { ...acceptingOptions, takeDomain };
  const deploy = { service: spec.name, action: 'deploy', release: source, by: '', isOperator, options } as const;
  const refusals = refuseUnbuilt(await gather(deps, deploy, null, unbuilt));
  if (refusals.length > 0) throw refusedBy({ refusals });
}

/** It can be repeated, also on another leader. Throws ClusterError 'not-found', 'release-invalid' or 'transfer-failed'. */
export async function finishBuild(deps: GatherDeps, build: FinishedBuild): Promise<{ release: string }> {
  const { service, id, nodeId } = build;
  const epoch = await ownEpoch(deps);
  const { tickets, results } = (await readBuilds(deps.store, service)).builds;
  const ticket = tickets.find((one) => one.id === id && one.nodeId === nodeId);
  if (ticket === undefined) throw unknownBuild(build);

  // An equal build that finished first has a release that plans and blocks may name already.
  const known = results.find(({ key }) => key === ticket.key);
  const existing = ticket.release ?? (ticket.rebuild ? undefined : known?.release);
  if (
    existing !== undefined &&
    (await bringToLeader(deps, service, { release: existing, nodeId: known?.nodeId ?? nodeId }))
  )
    return { release: existing };

  const { version, notes } = await fetchResult(deps, build, ticket);
  const own = {
    key: ticket.key,
    release: version.buildHash,
    builtAt: deps.clock.wallIso(),
    nodeId,
    ...(notes.length > 0 && { notes }),
  };
  const written = await change(deps, service, epoch, (builds) => withResult(builds, ticket, own, known));
  const release = written.results.find(({ key }) => key === ticket.key)?.release ?? own.release;
  deps.logger.info({ service, nodeId, release, epoch }, 'build finished');
  return { release };
}

/** @param lost the result that no host could provide. Any other one was recorded meanwhile, and the leader has it. */
function withResult(builds: Builds, ticket: StoredTicket, own: StoredResult, lost: StoredResult | undefined): Builds {
  const other = builds.results.find(({ key, release }) => key === own.key && release !== lost?.release);
  const result = ticket.rebuild ? own : (other ?? own);
  return {
    ...builds,
    results: [result, ...builds.results.filter(({ key }) => key !== own.key)],
    tickets: builds.tickets.map((one) => (one.id === ticket.id ? { ...one, release: result.release } : one)),
  };
}

/** Only the leader of the latest epoch may act (P6). */
export async function ownEpoch({ raft, selfNodeId }: GatherDeps): Promise<number> {
  const { epoch, leader } = await raft.leadership();
  if (leader === selfNodeId) return epoch;
  throw new ClusterError('no-leader', 'the leader has just changed', { next: 'try again in a few seconds' });
}

function change(deps: GatherDeps, service: string, epoch: number, apply: (builds: Builds) => Builds): Promise<Builds> {
  return changeBuilds({ store: deps.store, fence: () => deps.journalOf(service).fence(epoch) }, service, apply);
}

/** Another build would have another hash, and so evade the block (P10). */
async function refuseBlocked(deps: GatherDeps, { order }: BuildPlan, { release }: StoredResult): Promise<void> {
  const { name, version } = order.spec;
  const blocked = await deps.journalOf(name).quarantine(release);
  if (blocked === null) return;
  const seen = `the release of this source, ${name} ${version}, is blocked: ${blocked.why}`;
  const next = `deploy a fix, or build this source once more: ${deployCommand(name, '--rebuild')}`;
  throw refusedBy({ refusals: [refusal('quarantined', null, seen, 'a release that is not blocked', next)] });
}

/** Asks one host after the other, until one has the order and the secrets. */
async function prepareOnHost(
  deps: GatherDeps,
  { order, secrets, hosts }: BuildPlan,
  epoch: number,
  members: NodeInfo[],
): Promise<BuildTicket> {
  const service = order.spec.name;
  const errors = new Map<string, ClusterError>();
  for (const host of hosts.slice(0, maxBuildHosts)) {
    const { nodeId, address } = host;
    const [id, node] = [deps.clock.randomId(8), { nodeId, address }];
    try {
      // The order comes first: it keeps the host from deleting the secrets as the remains of a removed service.
      await deps.agents(node).call(service, 'prepareBuild', { epoch, order: { ...order, id }, secrets });
      const delivery = { service, revision: secrets, epoch, node, entitled: true };
      await deliverSecrets(deps, { ...delivery, members: async () => members });
      return { id, node };
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (error.code === 'stale-epoch') throw error;
      deps.logger.warn({ service, nodeId, err: error.toJSON() }, 'host cannot build');
      errors.set(nodeId, error);
    }
  }
  const reasons = [...errors].map(([nodeId, { message }]) => `${nodeId}: ${message}`);
  throw refusedBy({ refusals: [noBuildHost(service, reasons, [...errors.values()][0]?.detail.next)] });
}

function unknownBuild({ service, id, nodeId }: FinishedBuild): ClusterError {
  return new ClusterError('not-found', `the cluster has no build ${id} of ${service} on ${nodeId}`, {
    seen: 'it was never admitted, newer builds have replaced it, or the service or the host was removed',
    next: `run ${deployCommand(service)} again`,
  });
}

async function fetchResult(
  deps: GatherDeps,
  build: FinishedBuild,
  ticket: StoredTicket,
): Promise<ServiceRelease & { notes: string[] }> {
  const { service, id, nodeId } = build;
  const nodes = await readNodes(deps);
  const host = nodes.find((node) => node.nodeId === nodeId);
  if (host === undefined) throw unknownBuild(build);
  const leader = leaderOf(deps, nodes);
  const found = await deps
    .agents(host)
    .call(service, 'buildResult', { id })
    .then(async ({ release, notes = [] }) => ({
      ...(await fetchFrom(deps, service, release, host, leader)),
      notes: notesToKeep(notes),
    }))
    .catch((thrown: unknown) => {
      const error = asClusterError(thrown);
      if (error.code !== 'unavailable') throw error;
      // The client would take 'unavailable' for an outage of the leader.
      const detail = { nodeId, seen: error.message, next: `run ${deployCommand(service)} again` };
      throw new ClusterError('transfer-failed', `the leader cannot fetch the release from ${nodeId}`, detail, error);
    });
  if (specDigest(found.spec) === ticket.spec) return found;
  // With its own `hosts` or `domain`, the build host would act with the rights of the user who deploys (P9).
  throw new ClusterError('release-invalid', `the build on ${nodeId} has changed the manifest of ${service}`, {
    nodeId,
    seen: `release ${found.version.buildHash.slice(0, 12)} with another manifest`,
    wanted: 'the manifest that was sent with the source',
    next: `check the build script, its dependencies and ${nodeId}; nothing was deployed`,
  });
}

function leaderOf({ selfNodeId }: GatherDeps, nodes: NodeInfo[]): NodeInfo {
  const leader = nodes.find(({ nodeId }) => nodeId === selfNodeId);
  if (leader !== undefined) return leader;
  throw new ClusterError('no-leader', `${selfNodeId} is no longer a node`, { next: 'try again in a few seconds' });
}

/** Brings the release to the leader, where it waits for its deployment like an upload. It keeps its file times. */
async function fetchFrom(
  { agents }: GatherDeps,
  service: string,
  release: string,
  { nodeId, address }: NodeInfo,
  leader: NodeInfo,
): Promise<ServiceRelease> {
  const { stageTimeoutMs: timeoutMs } = defaultRolloutOptions;
  const request = { release, from: { nodeId, address }, timeoutMs, asUpload: true as const };
  if (nodeId !== leader.nodeId) await agents(leader).call(service, 'stage', request, { timeoutMs });
  return agents(leader).call(service, 'inspect', { release }, { timeoutMs: inspectTimeoutMs });
}

/** Makes sure that the leader has the release of an earlier build. Returns false if no responding host has it. */
async function bringToLeader(
  deps: GatherDeps,
  service: string,
  { release, nodeId: builder }: Pick<StoredResult, 'release' | 'nodeId'>,
): Promise<boolean> {
  const nodes = await readNodes(deps);
  const leader = leaderOf(deps, nodes);
  const provides = (holder: NodeInfo): Promise<boolean> =>
    fetchFrom(deps, service, release, holder, leader).then(
      () => true,
      (thrown: unknown) => {
        const error = asClusterError(thrown);
        // A leader that is busy may well have it.
        if (holder === leader && isTransient(error.code)) throw error;
        if (holder !== leader)
          deps.logger.warn({ service, release, from: holder.nodeId, err: error.toJSON() }, 'built release not fetched');
        return false;
      },
    );
  if (await provides(leader)) return true;
  // A former leader may have it without being a host.
  const rank = (node: NodeInfo): number =>
    [node.nodeId === builder, summaryOf(node, service)?.release === release, node.role === 'voter', true].indexOf(true);
  const asked = nodes
    .filter((node) => node !== leader && isOnline(node) && (rank(node) < 3 || summaryOf(node, service) !== undefined))
    .sort((one, two) => rank(one) - rank(two))
    .slice(0, maxHolders);
  const { reports } = await pollReports(deps, service, asked);
  for (const node of asked)
    if (reports.get(node.nodeId)?.staged.includes(release) && (await provides(node))) return true;
  return false;
}
