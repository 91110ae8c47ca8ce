/** Decides which steps may run concurrently. Pure. */
import { currentTask, type UpdateRecord } from './record.ts';
import type { Step, StepKind } from './step.ts';

const withWorkers: readonly StepKind[] = ['drain', 'activate', 'trial', 'commit', 'rollback'];

/** Staging and the steps of workers run concurrently. Steps of voters, the leadership or the update run alone (P1). */
export function goesBeside(record: UpdateRecord, step: Step): boolean {
  if (step.kind === 'stage') return true;
  return 'nodeId' in step && withWorkers.includes(step.kind) && currentTask(record, step.nodeId).role === 'worker';
}
