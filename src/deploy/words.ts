/** The texts of a deployment's events. Pure. */

import { currentTask, describeStep, type TaskPhase } from '../rollout/record.ts';
import type { Words } from '../rollout/strategy.ts';
import { commonWaits, stepWaitReason, type WaitReason } from '../rollout/waits.ts';
import { emptyRelease } from '../services/base-directory.ts';
import type { DeploymentRecord, DeploymentStep, HostTask } from './record.ts';
import { operationOf, retires, shouldServe } from './task-rules.ts';

export const deploymentWords: Words<DeploymentRecord, DeploymentStep> = {
  noun: 'deployment',
  describeStep: describeDeploymentStep,
  describeWait: commonWaits.describeWait,
  stepEvent,
  phaseEvent,
  // A command in progress has had its own event, and events must not grow with the time that it takes (P12).
  showsWait: ({ code }) => code !== 'response' && code?.startsWith('step-') !== true,
};

function describeDeploymentStep(step: DeploymentStep): string {
  return step.kind === 'job' ? `${step.does} ${step.job} on ${step.nodeId}` : describeStep(step);
}

export function deploymentStepWaitReason(step: DeploymentStep): WaitReason {
  return step.kind === 'job' ? commonWaits.waitReason('unknown', describeDeploymentStep(step)) : stepWaitReason(step);
}

const actionOf = (record: DeploymentRecord, task: HostTask): string | null =>
  retires(task) ? 'retire' : operationOf(record, task);

/** Names the secrets if they are all that the task changes. */
function secretsText({ from, to, direction }: HostTask): string | null {
  return from?.buildHash === to ? `the ${direction === 'forward' ? 'new' : 'previous'} secrets` : null;
}

/** Repeated steps get no event, nor do those that only announce the next one. */
function stepEvent(record: DeploymentRecord, step: DeploymentStep, phase: TaskPhase | null): string | null {
  switch (step.kind) {
    case 'stage':
      return step.attempt === 1 && step.release !== emptyRelease ? describeStep(step) : null;
    case 'drain':
      if (phase !== 'staged') return null;
      return step.drainMs === undefined
        ? `take the host hold on ${step.nodeId}`
        : `take ${step.nodeId} out of rotation`;
    case 'activate': {
      if (phase !== 'draining') return null;
      const task = currentTask(record, step.nodeId);
      const [action, secrets] = [actionOf(record, task), secretsText(task)];
      const { process } = record.deployment;
      if (action !== null)
        return `${action} ${process === undefined ? '' : `${process} of `}${record.service} on ${step.nodeId}`;
      return secrets === null ? describeStep(step) : `restart ${record.service} on ${step.nodeId} with ${secrets}`;
    }
    case 'rollback':
      return phase === 'rolling-back' ? null : describeStep(step);
    case 'canaryPassed':
      return describeStep(step);
    case 'revert':
      return 'revert the hosts already deployed';
    default:
      return null;
  }
}

function phaseEvent(record: DeploymentRecord, task: HostTask): string | undefined {
  const { phase, from } = task;
  if (phase === 'rolled-back') return from?.buildHash === emptyRelease ? 'stopped again' : 'rolled back';
  if (actionOf(record, task) === null) {
    const secrets = secretsText(task);
    return phase === 'trial' && secrets !== null ? `healthy with ${secrets}, on trial` : undefined;
  }
  if (phase === 'trial') return shouldServe(record, task) ? 'healthy' : 'stopped';
  if (phase === 'committed') return shouldServe(record, task) ? 'stable' : 'done';
  return undefined;
}
