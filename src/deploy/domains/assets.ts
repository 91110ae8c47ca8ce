/**
 * Brings a release's `assets` to the hosts that a deployment's own staging leaves out: those that retire, those that
 * return meanwhile, and those of an urgent rollback or a revert. A host publishes the files whenever it gets `stage`.
 * Nothing is recorded, so the next leader asks again. No failure here stops a deployment.
 */
import { createLimiter } from '../../base/queue.ts';
import { asClusterError } from '../../errors.ts';
import type { Deployment } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { inFlightPhases, isOpen } from '../../rollout/record.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { concurrency, type DeploymentsDeps, hasInstance, isOnline, reportTimeoutMs, summaryOf } from '../hosts.ts';
import { findRelease } from '../model/definition.ts';
import type { DeploymentRecord, HostTask } from '../model/record.ts';
import { retires } from '../model/task-rules.ts';
import type { DeployPlan } from '../service-api.ts';

/** The longest that one host delays the switches: usually, and while a bad release serves, ms. */
const patienceMs = { usual: 60_000, urgent: 2_000 };
/** The delay before a host is asked again: if it was silent, and at most after failures, ms. */
const retryMs = { silent: 1_000, failed: 30_000 };
const sourcesMax = 3;

/** Only a placement entitles a node to a release. Reporting an instance does not (P9). */
export function plannedAssets(input: DeployInput, { action, order }: DeployPlan): Pick<Deployment, 'assets'> {
  const { definition, target, members, stragglers } = input;
  if (stragglers !== null || !['deploy', 'rollback', 'start'].includes(action)) return {};
  const known = [target, ...order.map(({ from }) => findRelease(definition, from?.buildHash))];
  const releases = [...new Set(known.flatMap((one) => (one?.settings.assets ? one.version.buildHash : [])))];
  const placements = [input.hosts, ...(definition?.current ? [definition.hosts] : [])];
  const hosts = members.filter((node) => placements.some((one) => matchesPlacement(one, node)));
  return releases.length === 0 ? {} : { assets: { releases, hosts: hosts.map(({ nodeId }) => nodeId) } };
}

/** Returns the online hosts that may lack the files, and those that have the release. Pure. */
function survey(record: DeploymentRecord, members: NodeInfo[], release: string): Record<'due' | 'sources', NodeInfo[]> {
  const { service, tasks, deployment, revertBegun } = record;
  const idsOf = (which: (task: HostTask) => boolean) => new Set(tasks.filter(which).map(({ nodeId }) => nodeId));
  const isWanted = ({ to, direction, phase, failure }: HostTask): boolean =>
    to === release && (direction === 'back') === revertBegun && phase !== 'skipped' && failure === null;
  const switching = idsOf(isWanted);
  if (switching.size === 0) return { due: [], sources: [] };
  const pending = idsOf((task) => isWanted(task) && task.phase === 'pending');
  const published = idsOf(
    ({ from, to, durations }) => from?.buildHash === release || (to === release && 'stage' in durations),
  );
  const retired = idsOf((task) => retires(task) && !isOpen(task) && task.failure === null);
  const placed = new Set(deployment.assets?.hosts);
  const hosts = members.filter((node) => isOnline(node) && placed.has(node.nodeId) && !retired.has(node.nodeId));
  const has = (node: NodeInfo): boolean => published.has(node.nodeId) || summaryOf(node, service)?.release === release;
  // The planner stages a pending host only while no other one is in flight.
  const isPlannerBusy = tasks.some(({ phase }) => inFlightPhases.includes(phase));
  const serves = (node: NodeInfo): boolean => hasInstance(node, service) || switching.has(node.nodeId);
  return {
    due: hosts.filter((node) => serves(node) && !has(node) && (isPlannerBusy || !pending.has(node.nodeId))),
    sources: hosts.filter((node) => has(node) || (switching.has(node.nodeId) && !pending.has(node.nodeId))),
  };
}

/** One release on its way to one host. The times are monotonic. */
interface Delivery {
  /** The switches wait until then. */
  awaitedUntilMs: number;
  /** Infinite while a request runs, and after a success. */
  nextMs: number;
  /** The number of `stage` requests so far. */
  attempts: number;
}

/** Starts the requests that are due, in the background. Returns the hosts for which a switch must wait. */
export type AssetSpreader = (record: DeploymentRecord, members: NodeInfo[]) => string[];

/** @param onAnswer called when a host has answered or failed */
export function createAssetSpreader(deps: DeploymentsDeps, onAnswer: () => void): AssetSpreader {
  const { clock, logger } = deps;
  let current = { id: '', deliveries: new Map<string, Delivery>(), limited: createLimiter(concurrency) };
  let turn = 0;
  const deadlineOf = ({ deployment, revertBegun }: DeploymentRecord): number =>
    clock.nowMs() + (deployment.urgent || revertBegun ? patienceMs.urgent : patienceMs.usual);

  /** Returns the time until the next attempt, in ms. Never throws. */
  const deliver = async (
    record: DeploymentRecord,
    node: NodeInfo,
    release: string,
    sources: NodeInfo[],
    delivery: Delivery,
  ): Promise<number> => {
    const {
      service,
      id: updateId,
      options: { stageTimeoutMs: timeoutMs },
    } = record;
    if (current.id !== updateId) return Number.POSITIVE_INFINITY;
    const report = await deps
      .agents(node)
      .call(service, 'report', {}, { timeoutMs: reportTimeoutMs })
      .catch(() => null);
    if (report === null) return retryMs.silent;
    if (delivery.attempts === 0) delivery.awaitedUntilMs ||= deadlineOf(record);
    const first = turn++;
    for (let at = 0; at < Math.min(sourcesMax, sources.length); at++) {
      const { nodeId, address } = sources[(first + at) % sources.length] ?? node;
      delivery.attempts += 1;
      try {
        await deps
          .agents(node)
          .call(service, 'stage', { release, from: { nodeId, address }, timeoutMs }, { timeoutMs });
        return Number.POSITIVE_INFINITY;
      } catch (thrown) {
        const about = { service, updateId, nodeId: node.nodeId, err: asClusterError(thrown).toJSON() };
        logger.warn(about, 'assets not delivered, so requests for them may fail on this host');
      }
    }
    return Math.min(retryMs.failed, retryMs.silent * delivery.attempts ** 2);
  };

  return (record, members) => {
    if (current.id !== record.id)
      current = { id: record.id, deliveries: new Map(), limited: createLimiter(concurrency) };
    const { deliveries, limited } = current;
    const awaited = new Set<string>();
    for (const release of record.state === 'stopping' ? [] : (record.deployment.assets?.releases ?? [])) {
      const { due, sources } = survey(record, members, release);
      for (const node of sources.length === 0 ? [] : due) {
        const key = `${release} ${node.nodeId}`;
        const delivery = deliveries.get(key) ?? { awaitedUntilMs: deadlineOf(record), nextMs: 0, attempts: 0 };
        deliveries.set(key, delivery);
        if (clock.nowMs() < delivery.awaitedUntilMs) awaited.add(node.nodeId);
        if (clock.nowMs() < delivery.nextMs) continue;
        delivery.nextMs = Number.POSITIVE_INFINITY;
        void limited(() => deliver(record, node, release, sources, delivery)).then((restMs) => {
          Object.assign(delivery, { awaitedUntilMs: 0, nextMs: clock.nowMs() + restMs });
          onAnswer();
        });
      }
    }
    return [...awaited];
  };
}
