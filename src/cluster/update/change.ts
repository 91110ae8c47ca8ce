/** An update's part in the changes of its record: the reserved voter, the workers that may fail, and blame. Pure. */
import { changeTask, createChanges, failedTasks, phaseOf, withoutEvents } from '../../rollout/change.ts';
import { findNode } from '../../rollout/observation.ts';
import {
  currentTask,
  type EventDraft,
  type Failure,
  inFlightPhases,
  isEnded,
  releaseFailureKinds,
} from '../../rollout/record.ts';
import type { Change, ChangeRules } from '../../rollout/strategy.ts';
import type { Observation } from './observation.ts';
import { describeUpdateStep, type NodeTask, type UpdateRecord, type UpdateStep } from './record.ts';
import { describeWait, updateStepWaitReason } from './waits.ts';

export const updateChangeRules: ChangeRules<UpdateRecord, Observation, UpdateStep> = {
  words: { noun: 'update', describeStep: describeUpdateStep, describeWait: (waiting) => describeWait(waiting) },
  stepWaitReason: updateStepWaitReason,
  beforeStep(record, step, observation) {
    // Only voters are reserved, because workers do not count towards the quorum (P1).
    if (step.kind === 'drain' && currentTask(record, step.nodeId).role === 'voter')
      return withoutEvents({ ...record, reservation: step.nodeId });
    const seen = step.kind === 'activate' ? findNode(observation, step.nodeId) : undefined;
    if (seen?.health == null) return withoutEvents(record);
    const { incarnation, release } = seen.health;
    return withoutEvents(changeTask(record, seen.nodeId, { incarnationBefore: incarnation, from: release }));
  },
  afterStep: (record, step, outcome) =>
    step.kind === 'rehearse' && outcome.kind === 'ok' ? withoutEvents({ ...record, rehearsed: true }) : null,
  afterObservation: (record, { raftLeader }) =>
    raftLeader === null || raftLeader === record.raftLeader ? null : (now) => noteRaftLeader(now, raftLeader),
  tolerates: isTolerated,
  revertOf: () => ({}),
  mayAbandonTrial: () => false,
  complete(before, { record, events }) {
    const isFree =
      isEnded(record) || (record.reservation !== null && !inFlightPhases.includes(phaseOf(record, record.reservation)));
    const quarantine = isEnded(record) ? blameAtEnd(before, record, events) : blameOfEndedTask(record, events);
    return { record: isFree ? { ...record, reservation: null } : record, events, quarantine };
  },
};

export const { recordIntent, recordOutcome, recordInternalError, finish } = createChanges(updateChangeRules);

/** The first Raft leader that is observed does not count as a change. */
function noteRaftLeader(record: UpdateRecord, raftLeader: string): Change<UpdateRecord> {
  const first = record.raftLeader === null;
  const next = { ...record, raftLeader, raftLeaderChanges: record.raftLeaderChanges + (first ? 0 : 1) };
  const text = `the Raft leader is now ${raftLeader}`;
  return { record: next, events: first ? [] : [{ kind: 'leader', nodeId: raftLeader, text }], quarantine: null };
}

const failedWorkers = (record: UpdateRecord): string[] =>
  failedTasks(record).flatMap(({ role, nodeId }) => (role === 'worker' ? nodeId : []));

/** Returns how many more workers may fail (`maxFailedWorkers`). A large cluster usually has an unhealthy one. */
export function spareWorkers(record: UpdateRecord): number {
  const maxFailed = record.options.maxFailedWorkers ?? 0;
  return maxFailed === 0 ? 0 : Math.max(0, maxFailed - failedWorkers(record).length);
}

/** Whether the update continues despite this failure. It never does after an operator's request or while stopping. */
function isTolerated(record: UpdateRecord, { nodeId, kind }: Failure): boolean {
  const maxFailed = record.options.maxFailedWorkers ?? 0;
  if (maxFailed === 0 || record.state !== 'running' || kind === 'operator') return false;
  const { role, direction } = currentTask(record, nodeId);
  if (role !== 'worker' || direction !== 'forward') return false;
  return failedWorkers(record).filter((one) => one !== nodeId).length < maxFailed;
}

/** Returns the task's failure if it should quarantine the target (P10). A failed revert quarantines nothing. */
function quarantineReason(record: UpdateRecord, task: NodeTask): Failure | null {
  const { failure } = task;
  if (failure === null || isTolerated(record, failure)) return null;
  return task.direction === 'forward' && releaseFailureKinds.includes(failure.kind) ? failure : null;
}

function blameOfEndedTask(record: UpdateRecord, events: EventDraft[]): Failure | null {
  const ended = events.filter(({ phase }) => phase === 'rolled-back' || phase === 'failed');
  return (
    ended.flatMap(({ nodeId }) => quarantineReason(record, currentTask(record, nodeId ?? '')) ?? []).at(-1) ?? null
  );
}

/**
 * An update that does not commit blames its target for a rollback that an internal error has cut short, and for the
 * failure of a worker that it had tolerated.
 */
function blameAtEnd(before: UpdateRecord, { outcome }: UpdateRecord, events: EventDraft[]): Failure | null {
  if (outcome === 'committed') return null;
  const isInternal = events.some(({ failure }) => failure?.kind === 'internal');
  const inFlight = isInternal ? before.tasks.filter(({ phase }) => inFlightPhases.includes(phase)) : [];
  const [cutShort] = inFlight.flatMap((task) => quarantineReason(before, task) ?? []);
  if (cutShort !== undefined || (before.options.maxFailedWorkers ?? 0) === 0) return cutShort ?? null;
  const failed = before.tasks.find(
    ({ role, direction, failure }) =>
      role === 'worker' && direction === 'forward' && failure !== null && releaseFailureKinds.includes(failure.kind),
  );
  return failed?.failure ?? null;
}
