/** Describes steps and failures for events and logs. */
import type { Failure } from './failure.ts';
import type { Step } from './step.ts';

export function nodeOf(step: Step): string | null {
  if ('nodeId' in step) return step.nodeId;
  if (step.kind === 'stage' && step.nodes.length === 1) return step.nodes[0]?.nodeId ?? null;
  if (step.kind === 'await') return step.waiting.nodeId;
  return null;
}

/** Returns one line with the node, the kind of failure, what was seen and what was wanted (P8). */
export function describeFailure(failure: Failure): string {
  return `${failure.nodeId}: ${failure.kind} failed: ${failure.seen}; wanted: ${failure.wanted}`;
}

/** Describes a step for events and logs. */
export function describeStep(step: Step): string {
  switch (step.kind) {
    case 'stage':
      return `stage ${step.release.slice(0, 12)} on ${step.nodes.map((node) => node.nodeId).join(', ')} from ${step.from}`;
    case 'rehearse':
      return `rehearse the rollback on ${step.nodes.map((node) => node.nodeId).join(', ')}`;
    case 'canaryPassed':
      return 'the canary period has passed; continuing';
    case 'moveRaftLeader':
      return `move the Raft leader from ${step.from} to ${step.to}`;
    case 'drain':
      return `drain ${step.nodeId}`;
    case 'activate':
      return `activate ${step.release.slice(0, 12)} on ${step.nodeId}`;
    case 'trial':
      return `${step.nodeId} is on trial`;
    case 'commit':
      return step.done === true ? `${step.nodeId} already rolled back automatically` : `commit ${step.nodeId}`;
    case 'rollback':
      return `roll back ${step.nodeId}: ${step.failure.seen}`;
    case 'rolledBack':
      return `${step.nodeId} rolled back: ${step.failure.seen}`;
    case 'failed':
      return `${step.nodeId} failed: ${step.failure.seen}`;
    case 'handOver':
      return `hand the leadership over to ${step.to}`;
    case 'revert':
      return 'revert the nodes already updated';
    case 'finish':
      return `finish: ${step.outcome}`;
    case 'await':
      return step.waiting.what; // Waits are never logged as steps. People see `describeWait`.
  }
}
