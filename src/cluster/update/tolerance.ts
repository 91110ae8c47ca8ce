/** Workers that may fail before the update stops (`maxFailedWorkers`). Pure. */
import type { Failure, FailureKind } from './failure.ts';
import { currentTask, type UpdateRecord } from './record.ts';
import type { TaskPhase } from './states.ts';

const failedPhases: readonly TaskPhase[] = ['rolling-back', 'rolled-back', 'failed'];

/** Returns how many more workers may fail (`maxFailedWorkers`). A large cluster usually has an unhealthy one. */
export function spareWorkers(record: UpdateRecord): number {
  const most = record.options.maxFailedWorkers ?? 0;
  return most === 0 ? 0 : Math.max(0, most - notTaken(record).length);
}

/** Whether the update continues despite this failure. It never does after an operator's request or while stopping. */
export function isTolerated(record: UpdateRecord, { nodeId, kind }: Pick<Failure, 'nodeId' | 'kind'>): boolean {
  const most = record.options.maxFailedWorkers ?? 0;
  if (most === 0 || record.state !== 'running' || kind === 'operator') return false;
  const { role, direction } = currentTask(record, nodeId);
  if (role !== 'worker' || direction !== 'forward') return false;
  return notTaken(record).filter((one) => one !== nodeId).length < most;
}

/** The kinds of failure that are blamed on the release, rather than on the network, the disk or the operator. */
export const buildsFault: readonly FailureKind[] = ['self-test', 'start', 'health', 'join', 'stability'];

/** Returns a tolerated worker failure that quarantines the release if the update does not commit (P10), or null. */
export function heldBack(record: UpdateRecord): Failure | null {
  if ((record.options.maxFailedWorkers ?? 0) === 0) return null;
  const failed = record.tasks.find(
    ({ role, direction, failure }) =>
      role === 'worker' && direction === 'forward' && failure !== null && buildsFault.includes(failure.kind),
  );
  return failed?.failure ?? null;
}

/** Returns the nodeIds of the workers that failed to update. */
export function notTaken(record: UpdateRecord): string[] {
  const failed = record.tasks.filter(
    ({ role, direction, phase }) => role === 'worker' && direction === 'forward' && failedPhases.includes(phase),
  );
  return failed.map(({ nodeId }) => nodeId);
}
