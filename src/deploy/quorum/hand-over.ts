/** Runs the `stepDown` of the service's leader, and records the hand-over. gate.ts decides when. */

import { shorten } from '../../base/shorten.ts';
import type { HandOverStep } from '../../ports/deployment.ts';
import { attempt, bestEffort } from '../../rollout/attempt.ts';
import { changeTask, withoutEvents } from '../../rollout/change.ts';
import { failureOf } from '../../rollout/plan.ts';
import { currentTask, type StepOutcome } from '../../rollout/record.ts';
import type { Change } from '../../rollout/strategy.ts';
import type { DeploymentsDeps } from '../hosts.ts';
import type { DeploymentRecord } from '../model/record.ts';

/** It is never retried: the command may have worked although its response was lost. */
export async function stepDown(
  deps: DeploymentsDeps,
  record: DeploymentRecord,
  step: Extract<HandOverStep, { kind: 'stepDown' }>,
  sendMembers: () => Promise<void>,
): Promise<StepOutcome> {
  const { service, id: updateId, epoch, deployment } = record;
  const { quorum } = deployment;
  await bestEffort(sendMembers);
  const request = { updateId, epoch, to: step.successor, ...(quorum && { release: quorum.release }) };
  let problem = '';
  const outcome = await attempt(deps, async () => {
    ({ problem } = await deps.agents(step).call(service, 'stepDown', request));
  });
  if (outcome.kind !== 'ok') problem = outcome.kind === 'retry' ? outcome.seen : outcome.error.message;
  if (problem === '') return { kind: 'ok', ms: outcome.ms };
  const failure = failureOf(currentTask(record, step.nodeId), 'quorum', shorten(problem, 300), 'a hand-over', '');
  return { kind: 'refused', ms: outcome.ms, failure };
}

/** A `stepDown` that failed fails no task. */
export function noteHandOver(
  record: DeploymentRecord,
  step: HandOverStep,
  outcome: StepOutcome,
): Change<DeploymentRecord> {
  const { nodeId } = step;
  const { direction, handOver: before } = currentTask(record, nodeId);
  if (step.kind === 'handedOver') {
    const result = step.leader === null ? 'stayed' : 'moved';
    return withoutEvents(before ? changeTask(record, nodeId, { handOver: { ...before, result } }) : record);
  }
  const problem = outcome.kind === 'refused' ? `stepDown failed: ${outcome.failure.seen}` : '';
  return {
    record: changeTask(record, nodeId, { handOver: { direction, successor: step.successor, problem } }),
    events: problem === '' ? [] : [{ kind: 'step', nodeId, text: `${nodeId}: ${problem}` }],
    quarantine: null,
  };
}
