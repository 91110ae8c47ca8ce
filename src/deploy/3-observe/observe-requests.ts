/** Asks a few hosts for the requests of the release that serves. No deployment depends on their response. */

import type { NodeInfo } from '../../ports/membership.ts';
import type { Comparison, Outcomes } from '../../ports/traffic.ts';
import { findNode } from '../../rollout/observation.ts';
import { isOpen } from '../../rollout/record.ts';
import { addTallies, comparableWith, plainTally } from '../../services/errors.ts';
import type { InstanceReport } from '../../services/messages.ts';
import { addComparisons, errorsReported, servedBefore } from '../4-plan/plan-errors.ts';
import type { DeploymentsDeps } from '../hosts.ts';
import { type DeploymentRecord, type HostTask, hostResponds, type InstanceObservation } from '../model/record.ts';

const maxAsked = 32;
const timeoutMs = 2_000;
const hourMs = 3_600_000;
/** The leader hears of a rollback within this time, ms. */
const delayMs = 2_000;

type Deps = Pick<DeploymentsDeps, 'agents'>;

function askRequests(
  { agents }: Deps,
  service: string,
  host: { nodeId: string; address: string },
  period: { release: string; forMs: number },
): Promise<{ seen: Outcomes; before: Outcomes } | null> {
  return agents(host)
    .call(service, 'requests', period, { timeoutMs })
    .catch(() => null);
}

/** Returns the last `forMs` of the release that a task replaces, and the rest of its hour. Empty without a response. */
async function compare(deps: Deps, service: string, task: HostTask, forMs: number): Promise<Comparison[]> {
  const counted = await askRequests(deps, service, task, { release: task.from?.buildHash ?? '', forMs });
  return counted === null ? [] : [{ seen: comparableWith(counted.before, counted.seen), before: counted.before }];
}

/** Returns the previous release's last hour on the hosts where it was healthy, or undefined if none responds. */
export async function askUsual(deps: Deps, { service, tasks }: DeploymentRecord): Promise<Outcomes | undefined> {
  const asked = tasks.filter(servedBefore).slice(0, maxAsked);
  const hours = (await Promise.all(asked.map((task) => compare(deps, service, task, 0))))
    .flat()
    .map(({ before }) => before);
  if (hours.length === 0) return undefined;
  const sum = hours.reduce(addTallies);
  return hours.every(({ waiting }) => waiting !== undefined) ? sum : plainTally(sum);
}

/** Returns the hosts with at least half the recent requests of the busiest one. DNS may name only a few hosts. */
export async function findBusyHosts(
  deps: Deps,
  service: string,
  members: NodeInfo[],
  reports: Map<string, InstanceReport>,
): Promise<string[]> {
  const hosts = members.filter(({ nodeId }) => reports.get(nodeId)?.state === 'healthy').slice(0, maxAsked);
  if (hosts.length < 2) return [];
  const counts = await Promise.all(
    hosts.map(async (host) => {
      const period = { release: reports.get(host.nodeId)?.installed ?? '', forMs: hourMs / 6 };
      return (await askRequests(deps, service, host, period))?.seen.requests ?? 0;
    }),
  );
  const least = Math.max(1, Math.max(...counts) / 2);
  return hosts.filter((_, at) => (counts[at] ?? 0) >= least).map(({ nodeId }) => nodeId);
}

/** The observer returns `ServiceObservation.bystanders`. It asks once, when it first sees a rollback for errors. */
export function createBystanderObserver(deps: Deps) {
  let known: { id: string; requests: Comparison } | undefined;
  return async (record: DeploymentRecord, nodes: InstanceObservation[]): Promise<Comparison | undefined> => {
    if (known?.id === record.id) return known.requests;
    const failed = nodes.find(({ instance }) => instance && instance.lastRollback === errorsReported(record, instance));
    if (failed === undefined) return undefined;
    const forMs = Math.min(hourMs, Math.round(failed.instance?.lastRollback?.servedMs ?? 0) + delayMs);
    const isBystander = (task: HostTask): boolean =>
      isOpen(task) && servedBefore(task) && hostResponds(findNode({ nodes }, task.nodeId));
    const asked = record.tasks.filter(isBystander).slice(0, maxAsked);
    const all = await Promise.all(asked.map((task) => compare(deps, record.service, task, forMs)));
    known = { id: record.id, requests: addComparisons(all.flat()) };
    return known.requests;
  };
}

/** Whether a request to the host's release has failed, or was left waiting, in the last `forMs`. Never rejects. */
export async function hasFailedVisitors(
  deps: Deps,
  service: string,
  node: InstanceObservation,
  forMs: number,
): Promise<boolean> {
  if (node.instance === undefined) return false;
  const period = { release: node.instance.installed, forMs: Math.min(hourMs, Math.max(0, forMs)) };
  const seen = (await askRequests(deps, service, node, period))?.seen;
  return Boolean(seen?.failures || seen?.cut || seen?.abandoned || seen?.waiting);
}
