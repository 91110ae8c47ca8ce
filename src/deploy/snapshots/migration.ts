/** Starts and observes the snapshots that plan-migration.ts asks for. After an abort they finish on their own. */

import { createHash } from 'node:crypto';
import { type SnapshotList, type SnapshotStep, snapshotLists } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { TaskStatus } from '../../ports/snapshots.ts';
import { attempt } from '../../rollout/attempt.ts';
import { isEnded, type StepOutcome } from '../../rollout/record.ts';
import { noteAwait, type Timers } from '../../rollout/timers.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { statusOfTask } from '../../services/messages/snapshots.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { withNames } from '../domains/rules.ts';
import { readNodes } from '../hosts.ts';
import { type Definition, readDefinition } from '../model/definition.ts';
import type { DeploymentRecord, ServiceObservation } from '../model/record.ts';
import { beginLocalCopy } from './local-copies.ts';
import { awaitedSnapshots, failureOn } from './plan-migration.ts';
import { beginTask, recordStatus } from './take.ts';
import { pollTask } from './tasks.ts';

/** Every leader computes the same id, so a host takes one snapshot for each list of a deployment. */
const taskIdOf = ({ id }: DeploymentRecord, list: SnapshotList): string =>
  createHash('sha256')
    .update(list === 'snapshots' ? id : `${id} ${list}`)
    .digest('hex')
    .slice(0, 16);

export async function startSnapshots(
  deps: GatherDeps,
  record: DeploymentRecord,
  { hosts, list = 'snapshots' }: SnapshotStep,
): Promise<StepOutcome> {
  const { service, epoch, deployment, tasks } = record;
  const starting = hosts.flatMap(({ nodeId, begun }) => (begun ? nodeId : []));
  const ok = { kind: 'ok', ms: 0 } as const;
  if (starting.length === 0 || isEnded(record)) return ok;
  const [{ definition }, members] = await Promise.all([readDefinition(deps.store, service), readNodes(deps)]);
  const id = taskIdOf(record, list);
  const begin = (stored: Definition, node: NodeInfo): Promise<void> => {
    const host = { service, node, epoch };
    if (deployment.localCopies) return beginLocalCopy(deps, stored, host, id);
    if (deployment.action === 'remove') {
      const retired = tasks.find(({ nodeId }) => nodeId === node.nodeId)?.from?.buildHash ?? emptyRelease;
      const release = retired === emptyRelease ? (stored.current ?? retired) : retired;
      return beginTask(deps, stored, host, { id, purpose: 'manual', final: { release } });
    }
    // A snapshot of the new release needs its hosts and domains, which the definition gets only at the end.
    const now = list === 'snapshots' ? stored : { ...withNames(stored, stored, deployment), hosts: deployment.hosts };
    return beginTask(deps, now, host, { id, purpose: 'migration' });
  };
  const start = async (nodeId: string): Promise<StepOutcome> => {
    const node = members.find((one) => one.nodeId === nodeId);
    // The planner sees a start that is missing, and bounds the attempts.
    if (definition === null || node === undefined || node.status === 'offline') return ok;
    const outcome = await attempt(deps, () => begin(definition, node));
    if (outcome.kind !== 'refused') return ok;
    const { message: seen, detail } = outcome.error;
    const failure = failureOn(record, nodeId, { kind: 'job', seen, next: detail.next ?? '' });
    return { kind: 'refused', ms: outcome.ms, failure };
  };
  return (await Promise.all(starting.map(start))).find(({ kind }) => kind === 'refused') ?? ok;
}

export async function observeSnapshots(
  deps: GatherDeps,
  record: DeploymentRecord,
  members: NodeInfo[],
  timers: Timers,
): Promise<ServiceObservation['snapshots']> {
  const statuses: ServiceObservation['snapshots'] = new Map();
  const poll = async (node: NodeInfo, id: string): Promise<TaskStatus> => {
    const host = { service: record.service, node, epoch: record.epoch };
    const status = await pollTask(deps, host, id);
    // The removal may delete the host's record before the scheduler's round has collected this result.
    if (record.deployment.action === 'remove' && status.state === 'succeeded')
      await recordStatus(deps, host, id, status);
    return status;
  };
  const observe = async (list: SnapshotList, nodeId: string): Promise<void> => {
    const node = members.find((one) => one.nodeId === nodeId);
    const id = taskIdOf(record, list);
    const status = node && (await poll(node, id).catch(() => undefined));
    if (status)
      statuses.set(`${list} ${nodeId}`, statusOfTask(record.deployment.localCopies ? 'save-local' : 'save', status));
    const isSilent = (status?.state ?? 'none') === 'none' && record.requested !== 'pause';
    if (isSilent) noteAwait(timers, `snapshot-silent:${nodeId}`, deps.clock.nowMs());
    else timers.delete(`snapshot-silent:${nodeId}`);
  };
  const observeAll = (list: SnapshotList): Promise<void>[] =>
    awaitedSnapshots(record, list).flatMap(({ nodeId, begun }) => (begun ? observe(list, nodeId) : []));
  if (!record.revertBegun) await Promise.all(snapshotLists.flatMap(observeAll));
  return statuses;
}
