/** The waits that only an update has. Pure. */
import type { StepOutcome } from '../../rollout/record.ts';
import { dropTimers, noteStep, type Timers } from '../../rollout/timers.ts';
import { createWaits, stepWaitReason, type WaitReason } from '../../rollout/waits.ts';
import type { UpdateStep } from './record.ts';

export const updateWaitTexts = {
  // A step that is being retried.
  'step-rehearse': { what: 'rehearse the way back on $1', shown: 'the rollback rehearsal on $1' },
  'step-move-raft-leader': {
    what: 'move the Raft leader from $1 to $2',
    shown: 'the Raft leader to move from $1 to $2',
  },
  'step-hand-over': { what: 'hand the leadership over to $1', shown: '$1 to take over as leader' },
  // The gates before a node is taken out of service.
  'other-trial': { what: '$1 to end its other trial', shown: '$1 to finish another trial' },
  'next-node-health': { what: '$1 to be healthy before its turn', shown: '$1 to be healthy before it is updated' },
  'raft-member': { what: 'the Raft member of $1' },
  'raft-leader': { what: 'a Raft leader' },
  quorum: { what: 'the quorum to be safe without $1' },
  'catch-up': { what: '$1 to catch up' },
  'next-leader': { what: 'a voter that can take over from $1' },
  // A node in flight.
  drain: { what: '$1 to finish its tasks' },
  // A reboot.
  work: { what: 'other work to end before the reboot of $1' },
  'spare-instance': { what: '$1 to be safe without its host $2' },
  'service-leader': { what: 'the leader of $1 to move off $2' },
  requests: { what: 'the requests to $1 to end' },
  boot: { what: '$1 to boot' },
  return: { what: '$1 to be healthy after its boot' },
};

export const { waitReason, waitCode, describeWait } = createWaits(updateWaitTexts);

export function updateStepWaitReason(step: UpdateStep): WaitReason {
  switch (step.kind) {
    case 'rehearse':
      return waitReason('step-rehearse', step.nodes.map(({ nodeId }) => nodeId).join(', '));
    case 'moveRaftLeader':
      return waitReason('step-move-raft-leader', step.from, step.to);
    case 'handOver':
      return waitReason('step-hand-over', step.to);
    case 'undrain':
      return waitReason('reachable', step.nodeId);
    case 'moveServiceLeader':
      return waitReason('service-leader', step.service, step.nodeId);
    default:
      return stepWaitReason(step);
  }
}

const movesLeader = ['moveRaftLeader', 'handOver'];

/** The leader may have to move again after another step, and that move gets a full timeout of its own. */
export function noteUpdateStep(timers: Timers, step: UpdateStep, outcome: StepOutcome, nowMs: number): void {
  noteStep(timers, step, outcome, nowMs);
  if (step.kind === 'stage' || movesLeader.includes(step.kind)) return;
  dropTimers(timers, (key) => movesLeader.some((kind) => key.includes(`:${kind}:`)));
}
