/** The strategy that updates claudecluster itself. */

import { currentTask } from '../rollout/record.ts';
import type { Strategy } from '../rollout/strategy.ts';
import { waitsAt } from '../rollout/timers.ts';
import { execute } from './execute.ts';
import { delayNothing, nodesToPoll, type Observer, type ObserverDeps } from './observe.ts';
import { updateChangeRules } from './update/change.ts';
import { refuseNewerRecord } from './update/features.ts';
import type { Observation } from './update/observation.ts';
import { updateRules } from './update/plan-update.ts';
import type { UpdateRecord, UpdateStep } from './update/record.ts';
import { noteUpdateStep } from './update/waits.ts';

const concurrentWorkerSteps: readonly UpdateStep['kind'][] = ['drain', 'activate', 'trial', 'commit', 'rollback'];
/** Time for a heartbeat to reach the store, ms. */
const heartbeatWriteMs = 50;

export function createUpdateStrategy(
  deps: ObserverDeps,
  observer: Observer,
): Strategy<UpdateRecord, Observation, UpdateStep> {
  return {
    rules: updateRules,
    changes: updateChangeRules,
    admit: (record) => refuseNewerRecord(record, deps.selfNodeId),
    // Most polls of a wait skip the Raft group, which is more than half of their requests.
    observe: (timers, record, busy, isWaiting = false) =>
      observer.observe(
        waitsAt(timers, deps.clock.nowMs()),
        (infos) => nodesToPoll(record, infos, busy),
        (peers) => isWaiting && delayNothing(record, peers),
      ),
    execute: (step, record, signal) => execute(step, record, signal === undefined ? deps : { ...deps, signal }),
    runsConcurrently,
    handsOver: ({ kind }) => kind === 'handOver',
    dueInMs: untilHeartbeatMs,
    noteStep: noteUpdateStep,
  };
}

/** Staging and the steps of workers run concurrently. Steps of voters, the leadership or the update run alone (P1). */
function runsConcurrently(record: UpdateRecord, step: UpdateStep): boolean {
  if (step.kind === 'stage') return true;
  return (
    'nodeId' in step && concurrentWorkerSteps.includes(step.kind) && currentTask(record, step.nodeId).role === 'worker'
  );
}

/** Returns the time until the next heartbeat of a node on trial is due, in ms. That heartbeat may end the wait. */
function untilHeartbeatMs({ nodes, heartbeatMs }: Observation): number {
  const due = nodes
    .filter(({ health }) => health !== null && health.trial !== null)
    .map(({ lastSeenMsAgo }) => heartbeatMs + heartbeatWriteMs - (lastSeenMsAgo ?? 0));
  return Math.min(Number.POSITIVE_INFINITY, ...due.filter((ms) => ms > 0));
}
