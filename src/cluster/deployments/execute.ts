/** Executes the steps of a deployment as calls to a host's daemon. Like ../execute.ts, it decides nothing. */
import { asClusterError } from '../../errors.ts';
import type { Fenced, ServiceAgent } from '../../ports/services.ts';
import { emptyRelease } from '../../services/base.ts';
import type { Subject } from '../drive.ts';
import { asRetry, attempt, bestEffort, failureFrom, outcomeOfStaging } from '../execute.ts';
import {
  currentTask,
  isEnded,
  type NodeTask,
  nodeOf,
  type Step,
  type StepOutcome,
  type UpdateRecord,
} from '../update/record.ts';
import type { DeploymentsDeps } from './deps.ts';
import { checkLogAdvice, limitsOf, operationOf, retires, timingOf } from './tasks.ts';

/** Timeout of a command that may hash a large release, without the time to stop the service, ms. */
const commandTimeoutMs = 60_000;
const quick = { timeoutMs: 3_000 };

/** One task's connection to its host. */
interface Host {
  agent: ServiceAgent;
  record: UpdateRecord;
  task: NodeTask;
  fenced: Fenced;
  limits: { timeoutMs: number; signal?: AbortSignal };
}

export function createInstanceExecutor(deps: DeploymentsDeps): Subject['execute'] {
  return async (step, record, signal) => {
    const nodeId = nodeOf(step);
    if (nodeId === null || isEnded(record)) return { kind: 'ok', ms: 0 };
    const task = currentTask(record, nodeId);
    const fenced = { updateId: record.id, epoch: record.epoch };
    const limits = {
      timeoutMs: commandTimeoutMs + timingOf(record, task).stopMs,
      ...(signal === undefined ? {} : { signal }),
    };
    const host: Host = { agent: deps.agents(task), record, task, fenced, limits };
    switch (step.kind) {
      case 'stage':
        return stage(deps, host, step);
      case 'drain':
        return failIfRefused(deps, host, takeHold);
      case 'activate':
        return failIfRefused(deps, host, activate);
      case 'commit':
        if (step.done === true) return releaseHold(host);
        return asRetry(
          await attempt(deps, async () => {
            await host.agent.call(record.service, 'commit', { ...fenced, incarnation: task.incarnationTrial }, limits);
          }),
        );
      case 'rollback': {
        // The guard may have been faster. The planner asks again if the trial stays open.
        const { ms } = await attempt(
          deps,
          async () => void (await host.agent.call(record.service, 'rollback', fenced, limits)),
        );
        return { kind: 'ok', ms };
      }
      case 'failed':
        return task.phase === 'pending' || task.phase === 'staged' ? { kind: 'ok', ms: 0 } : releaseHold(host);
      default:
        return { kind: 'ok', ms: 0 };
    }
  };
}

function stage(
  deps: DeploymentsDeps,
  { agent, record, task, limits }: Host,
  step: Extract<Step, { kind: 'stage' }>,
): Promise<StepOutcome> {
  const timeoutMs = record.options.stageTimeoutMs;
  const fetch = async (): Promise<number> => {
    if (step.release === emptyRelease) return 0;
    const isSource = ({ nodeId }: { nodeId: string }): boolean => nodeId === step.from;
    const { nodeId, address } =
      record.tasks.find(isSource) ?? (await deps.membership.getAllNodes()).find(isSource) ?? task;
    const request = { release: step.release, from: { nodeId, address }, timeoutMs };
    return (await agent.call(record.service, 'stage', request, { ...limits, timeoutMs })).bytesTransferred;
  };
  return outcomeOfStaging(step, deps, fetch, checkLogAdvice(record, task.nodeId));
}

async function failIfRefused(
  deps: DeploymentsDeps,
  host: Host,
  command: (host: Host) => Promise<void>,
): Promise<StepOutcome> {
  const outcome = await attempt(deps, () => command(host));
  if (outcome.kind !== 'refused' || outcome.error.code === 'trial-busy') return asRetry(outcome);
  const { nodeId, phase } = host.task;
  const failure = failureFrom(nodeId, phase, outcome.error, 'activate', checkLogAdvice(host.record, nodeId));
  return { kind: 'refused', ms: outcome.ms, failure };
}

/** An ended deployment of this service may still hold the host. Its trial is rolled back, so that a fix need not wait. */
async function takeHold({ agent, record: { service }, fenced, limits }: Host): Promise<void> {
  try {
    await agent.call(service, 'hold', { ...fenced, held: true }, quick);
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'unavailable') throw thrown;
    const { heldBy, trial } = await agent.call(service, 'report', {}, quick);
    if (heldBy?.service === service && heldBy.updateId !== fenced.updateId) {
      const former = { ...fenced, updateId: heldBy.updateId };
      if (trial !== null) await bestEffort(() => agent.call(service, 'rollback', former, limits));
      await bestEffort(() => agent.call(service, 'hold', { ...former, held: false }, quick));
    }
    throw thrown;
  }
}

async function releaseHold({ agent, record, fenced }: Host): Promise<StepOutcome> {
  await bestEffort(() => agent.call(record.service, 'hold', { ...fenced, held: false }, quick));
  return { kind: 'ok', ms: 0 };
}

async function activate({ agent, record, task, fenced, limits }: Host): Promise<void> {
  const action = operationOf(record, task);
  if (action === null) {
    const { trialMs, healthTimeoutMs } = limitsOf(timingOf(record, task));
    const request = { ...fenced, release: task.to, trialMs, healthTimeoutMs, bootsMax: record.options.bootsMax };
    await agent.call(record.service, 'activate', request, limits);
  } else if (!retires(task)) {
    await agent.call(record.service, 'operate', { ...fenced, action }, limits);
  }
}
