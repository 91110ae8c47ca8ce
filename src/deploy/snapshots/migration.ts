/** Starts and observes the snapshots that plan-migration.ts asks for. After an abort they finish on their own. */
import { createHash } from 'node:crypto';
import type { SnapshotStep } from '../../ports/deployment.ts';
import { attempt } from '../../rollout/attempt.ts';
import { currentTask, isEnded, type StepOutcome } from '../../rollout/record.ts';
import { noteAwait, type Timers } from '../../rollout/timers.ts';
import { statusOfTask } from '../../services/messages/snapshots.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { type DeploymentsDeps, readNodes } from '../hosts.ts';
import { readDefinition } from '../model/definition.ts';
import type { DeploymentRecord, ServiceObservation } from '../model/record.ts';
import { awaitedSnapshots, snapshotFailure } from './plan-migration.ts';
import { beginTask } from './take.ts';
import { pollTask } from './tasks.ts';

/** Every leader computes the same id, so a host takes one snapshot for each deployment. */
const taskIdOf = ({ id }: DeploymentRecord): string => createHash('sha256').update(id).digest('hex').slice(0, 16);

export async function startSnapshots(
  deps: GatherDeps,
  record: DeploymentRecord,
  step: SnapshotStep,
): Promise<StepOutcome> {
  const { service, epoch } = record;
  const starting = step.hosts.flatMap(({ nodeId, id }) => (id === undefined ? nodeId : []));
  const ok = { kind: 'ok', ms: 0 } as const;
  if (starting.length === 0 || isEnded(record)) return ok;
  const [{ definition }, members] = await Promise.all([readDefinition(deps.store, service), readNodes(deps)]);
  const start = async (nodeId: string): Promise<StepOutcome> => {
    const node = members.find((one) => one.nodeId === nodeId);
    // The planner sees a start that is missing, and bounds the attempts.
    if (definition === null || node === undefined || node.status === 'offline') return ok;
    const task = { id: taskIdOf(record), purpose: 'migration' } as const;
    const outcome = await attempt(deps, () => beginTask(deps, definition, { service, node, epoch }, task));
    if (outcome.kind !== 'refused') return ok;
    const { message, detail } = outcome.error;
    return { kind: 'refused', ms: outcome.ms, failure: snapshotFailure(record, nodeId, message, detail.next) };
  };
  return (await Promise.all(starting.map(start))).find(({ kind }) => kind === 'refused') ?? ok;
}

export async function observeSnapshots(
  deps: DeploymentsDeps,
  record: DeploymentRecord,
  timers: Timers,
): Promise<ServiceObservation['snapshots']> {
  const statuses: ServiceObservation['snapshots'] = new Map();
  const observe = async ({ nodeId }: { nodeId: string }): Promise<void> => {
    const host = { service: record.service, node: currentTask(record, nodeId) };
    const status = await pollTask(deps, host, taskIdOf(record)).catch(() => null);
    if (status !== null) statuses.set(nodeId, statusOfTask('save', status));
    const isSilent = (status?.state ?? 'none') === 'none' && record.requested !== 'pause';
    if (isSilent) noteAwait(timers, `snapshot-silent:${nodeId}`, deps.clock.nowMs());
    else timers.delete(`snapshot-silent:${nodeId}`);
  };
  if (!record.revertBegun)
    await Promise.all(
      awaitedSnapshots(record)
        .filter(({ begun }) => begun)
        .map(observe),
    );
  return statuses;
}
