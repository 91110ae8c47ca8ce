/** Executes the steps of a deployment as calls to a host's daemon. It decides nothing. */

import { createLimiter } from '../../base/queue.ts';
import { deployCommand } from '../../base/service-names.ts';
import { withLabels } from '../../cluster/members/labels.ts';
import { asClusterError, ClusterError, isTransient } from '../../errors.ts';
import type { BesideStep, JobStep } from '../../ports/deployment.ts';
import type { Outcomes } from '../../ports/traffic.ts';
import { asRetry, attempt, bestEffort, failureFrom } from '../../rollout/attempt.ts';
import { currentTask, isEnded, nodeOf, type StepOutcome } from '../../rollout/record.ts';
import { outcomeOfStaging } from '../../rollout/staging.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { Fenced, Rotation, ServiceAgent } from '../../services/messages.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { askUsual } from '../3-observe/observe-requests.ts';
import { errorLimitsFor, servedBefore } from '../4-plan/plan-errors.ts';
import { smokeOrderOf } from '../4-plan/plan-smoke.ts';
import type { Assigner } from '../assignments/assigner.ts';
import { type DeploymentsDeps, readNodes } from '../hosts.ts';
import { readDefinition } from '../model/definition.ts';
import type { DeploymentRecord, DeploymentStep, DeploymentStrategy, HostTask } from '../model/record.ts';
import {
  checkLogAdvice,
  limitsOf,
  operationOf,
  retires,
  secretsOf,
  sharesHost,
  shouldServe,
  startsBeside,
  timingOf,
} from '../model/task-rules.ts';
import { stepDown } from '../quorum/hand-over.ts';
import { deliverSecrets } from '../secrets/hosts.ts';
import { startSnapshots } from '../snapshots/migration.ts';

/** Timeout of a command that may hash a large release, without the time to stop the service, ms. */
const commandTimeoutMs = 60_000;
/** Commands in progress when all hosts of a deployment change together. */
const maxCommands = 256;
const quick = { timeoutMs: 3_000 };

/** One task's connection to its host. */
interface Host {
  agent: ServiceAgent;
  record: DeploymentRecord;
  task: HostTask;
  fenced: Fenced;
  limits: { timeoutMs: number; signal?: AbortSignal };
}

export function createInstanceExecutor(deps: GatherDeps, assigner: Assigner): DeploymentStrategy['execute'] {
  const execute = createStepExecutor(deps, assigner);
  const limited = createLimiter(maxCommands);
  return (step, record, signal) =>
    record.deployment.overlap && step.kind !== 'stage'
      ? limited(() => execute(step, record, signal))
      : execute(step, record, signal);
}

function createStepExecutor(deps: GatherDeps, assigner: Assigner): DeploymentStrategy['execute'] {
  return async (step, record, signal) => {
    if (step.kind === 'snapshot') return startSnapshots(deps, record, step);
    const nodeId = nodeOf(step);
    if (nodeId === null || isEnded(record)) return { kind: 'ok', ms: 0 };
    const fenced = { updateId: record.id, epoch: record.epoch };
    // A revert has dropped the tasks of untouched hosts.
    if (step.kind === 'stopBeside' || step.kind === 'failBeside') return stopBeside(deps, record, step);
    const task = currentTask(record, nodeId);
    const limits = {
      timeoutMs: commandTimeoutMs + timingOf(record, task).stopMs,
      ...(signal === undefined ? {} : { signal }),
    };
    const host: Host = { agent: deps.agents(task), record, task, fenced, limits };
    const operation = operationOf(record, task);
    const assigns = record.deployment.assigns && !retires(task) && (operation === null || operation === 'start');
    // After a failure, the host refuses the start.
    if (record.deployment.acceptEmptyData && (step.kind === 'startBeside' || step.kind === 'activate'))
      await bestEffort(() => host.agent.call(record.service, 'acceptEmptyData', fenced, limits));
    switch (step.kind) {
      case 'stage':
        return stage(deps, host, step);
      case 'startBeside':
        return failIfRefused(deps, host, async () => {
          if (record.deployment.assigns) await assigner.beforeStartBeside(record, task, limits);
          await startBeside(deps, host, step).catch(async (thrown: unknown) => {
            if (!(await stageAfterRefusal(deps, host, thrown))) throw thrown;
            await startBeside(deps, host, step);
          });
        });
      case 'share': {
        const request = {
          ...fenced,
          incarnation: step.incarnation,
          percent: step.percent,
          ...(await judgeOf(deps, record, task)),
        };
        // The planner sees why a host refuses, and bounds the attempts.
        return asRetry(
          await attempt(deps, async () => void (await host.agent.call(record.service, 'share', request, limits))),
        );
      }
      case 'drain':
        return failIfRefused(deps, host, async () => {
          // A singleton may take minutes to stop, and the host stays in rotation meanwhile.
          if (assigns && task.phase === 'draining') await assigner.beforeHold(record, task, signal);
          if (operation === 'restart') await assigner.sendMembers(record, task, limits);
          await takeHold(host, step.drainMs);
        });
      case 'stepDown':
        return stepDown(deps, record, step, () => assigner.sendMembers(record, task, quick));
      case 'activate':
        if (step.lastResort === true)
          await bestEffort(() =>
            host.agent.call(record.service, 'lastResort', { epoch: record.epoch, on: true }, quick),
          );
        return failIfRefused(deps, host, async () => {
          if (assigns) await assigner.beforeActivation(record, task, limits);
          await deliverSite(deps, host, step.beside !== undefined);
          await activate(deps, host, step.beside);
        });
      case 'job':
        if (step.does === 'start') await bestEffort(() => assigner.sendMembers(record, task, limits));
        // A migration may call the release's targets.
        if (step.does === 'start' && record.deployment.settings?.uses) await bestEffort(() => deliverSite(deps, host));
        return controlJob(deps, host, step);
      case 'commit':
        if (step.done === true) return releaseHold(host);
        return asRetry(
          await attempt(deps, async () => {
            await host.agent.call(record.service, 'commit', { ...fenced, incarnation: task.incarnationTrial }, limits);
          }),
        );
      case 'rollback': {
        // The guard may have been faster. The planner asks again if the trial stays open.
        const { ms } = await attempt(deps, async () => {
          if (step.drainMs === undefined) await host.agent.call(record.service, 'rollback', fenced, limits);
          else await takeHold(host, step.drainMs);
        });
        return { kind: 'ok', ms };
      }
      case 'failed':
        // A restart has no trial, so only this command moves its traffic back.
        if (operation === 'restart' && startsBeside(record, task) && ['activating', 'trial'].includes(task.phase))
          await bestEffort(() => host.agent.call(record.service, 'rollback', fenced, limits));
        return task.phase === 'pending' || task.phase === 'staged' ? { kind: 'ok', ms: 0 } : releaseHold(host);
      default:
        return { kind: 'ok', ms: 0 };
    }
  };
}

/** The other hosts have served the visitors of one that is not healthy, so it is compared with them. */
async function judgeOf(
  deps: DeploymentsDeps,
  record: DeploymentRecord,
  task: HostTask,
): Promise<{ judge?: true; usual?: Outcomes }> {
  if (errorLimitsFor(record, task) === null) return {};
  const usual = servedBefore(task) ? undefined : await askUsual(deps, record);
  return { judge: true, ...(usual && { usual }) };
}

function stage(deps: GatherDeps, host: Host, step: Extract<DeploymentStep, { kind: 'stage' }>): Promise<StepOutcome> {
  const { agent, record, task, limits } = host;
  const timeoutMs = record.options.stageTimeoutMs;
  const fetch = async (): Promise<number> => {
    if (step.release === emptyRelease || step.release === task.from?.buildHash) return 0;
    const isSource = ({ nodeId }: { nodeId: string }): boolean => nodeId === step.from;
    const { nodeId, address } =
      record.tasks.find(isSource) ?? (await deps.membership.getAllNodes()).find(isSource) ?? task;
    const { buildHash, builtAt } = record.target;
    const isUpload = record.deployment.action === 'deploy' && step.release === buildHash;
    const request = { release: step.release, from: { nodeId, address }, timeoutMs, ...(isUpload && { builtAt }) };
    return (await agent.call(record.service, 'stage', request, { ...limits, timeoutMs })).bytesTransferred;
  };
  const prepare = async (): Promise<number> => {
    // Staging publishes the assets, and all hosts are staged before the first switch.
    if (record.deployment.access && record.deployment.action === 'deploy' && task.from && task.direction === 'forward')
      await deps.sites.beforeChange(record, task);
    const bytes = await fetch();
    const revision = secretsOf(record, task) ?? task.secretsBefore ?? '';
    if (revision !== '' && !retires(task)) await stageSecrets(deps, host, revision);
    return bytes;
  };
  return outcomeOfStaging(step, deps, prepare, checkLogAdvice(record, task.nodeId));
}

/**
 * An urgent rollback skips the staging, which would have replaced a damaged copy of the release or of its secrets.
 * Returns true if it has made up for that.
 */
async function stageAfterRefusal(deps: GatherDeps, host: Host, thrown: unknown): Promise<boolean> {
  const { urgent, sources = [] } = host.record.deployment;
  const { nodeId, address, direction, to: release } = host.task;
  const { code } = asClusterError(thrown);
  if (!urgent || direction === 'back' || isTransient(code) || code === 'stale-epoch') return false;
  const nodes = [{ nodeId, address }];
  for (const from of sources) {
    const outcome = await stage(deps, host, { kind: 'stage', nodes, release, from, attempt: 1, patient: false });
    if (outcome.kind === 'staged' && outcome.results.every(({ failure }) => failure === null)) return true;
  }
  return false;
}

/** Only `hosts` entitles a node to secrets. Reporting an instance does not (P9). */
async function stageSecrets(deps: GatherDeps, { record, task, limits }: Host, revision: string): Promise<void> {
  const { service, epoch } = record;
  const members = withLabels(await readNodes(deps), await deps.labels());
  const node = members.find(({ nodeId }) => nodeId === task.nodeId);
  const placements = [record.deployment.hosts];
  if (task.direction === 'back') {
    const { definition } = await readDefinition(deps.store, service);
    if (definition !== null) placements.push(definition.hosts);
  }
  const entitled = node !== undefined && placements.some((hosts) => matchesPlacement(hosts, node));
  const delivery = { service, revision, epoch, node: task, entitled, signal: limits.signal };
  await deliverSecrets(deps, { ...delivery, members: async () => members });
}

/**
 * A revert keeps the site that the host has, so it depends on no delivery. Neither does the start of a restore on a host
 * that has served: it would stay down for a site in which only the hold has changed.
 */
async function deliverSite({ sites }: GatherDeps, { record, task }: Host, isSwitch = false): Promise<void> {
  if (!shouldServe(record, task)) return;
  const deliver = (): Promise<string | undefined> => sites.beforeChange(record, task);
  const isRevert = task.direction !== 'forward';
  if (isRevert && isSwitch) return;
  const hasServed = task.from !== null && task.from.buildHash !== emptyRelease;
  if (isRevert || (hasServed && record.deployment.restore !== undefined)) return void (await bestEffort(deliver));
  const seen = await deliver();
  if (seen !== undefined && record.kind === 'update' && record.deployment.action === 'deploy') {
    const next = `set that secret, then run ${deployCommand(record.service)} again`;
    throw new ClusterError('refused', 'the proxy cannot enforce `access`', { seen, next });
  }
}

async function startBeside(
  deps: GatherDeps,
  host: Host,
  step: Extract<BesideStep, { kind: 'startBeside' }>,
): Promise<void> {
  const { agent, record, task, fenced, limits } = host;
  const secrets = secretsOf(record, task);
  // The trial of an ended deployment has both slots, and a fix must not wait for its deadline.
  if (step.endsTrial !== undefined)
    await bestEffort(() =>
      agent.call(record.service, 'rollback', { ...fenced, updateId: step.endsTrial ?? '' }, limits),
    );
  // This revert has skipped its staging, and its old process has gone since.
  if (task.direction === 'back' && task.keptOld && secrets) await stageSecrets(deps, host, secrets);
  await deliverSite(deps, host);
  const request = { ...fenced, release: task.to, bootsMax: record.options.bootsMax, ...smokeOrderOf(record, task) };
  const optional = { ...(secrets !== undefined && { secrets }), ...(step.fresh && { fresh: true }) };
  await agent.call(record.service, 'startBeside', { ...request, ...optional }, limits).catch((thrown: unknown) => {
    throw step.endsTrial === undefined ? thrown : asTransient(thrown);
  });
}

/** The planner observes the host again, and bounds the attempts. */
function asTransient(thrown: unknown): ClusterError {
  const error = asClusterError(thrown);
  return error.code === 'refused' ? new ClusterError('unavailable', error.message, error.detail) : error;
}

async function stopBeside(
  deps: DeploymentsDeps,
  { service, id: updateId, epoch }: DeploymentRecord,
  step: Extract<BesideStep, { kind: 'failBeside' | 'stopBeside' }>,
): Promise<StepOutcome> {
  const request = { updateId, epoch, ...(step.kind === 'failBeside' && { cause: step.cause }) };
  const stop = async (): Promise<void> =>
    void (await deps.agents(step).call(service, 'stopBeside', request, { timeoutMs: commandTimeoutMs }));
  return asRetry(await attempt(deps, stop));
}

async function controlJob(deps: DeploymentsDeps, host: Host, { job: kind, does }: JobStep): Promise<StepOutcome> {
  const { agent, record, task, fenced, limits } = host;
  const { service, id: updateId } = record;
  // A write whose response was lost may have recorded another host after this step was planned (P5).
  if (does === 'record' || record.deployment.jobs?.[kind]?.nodeId !== task.nodeId) return { kind: 'ok', ms: 0 };
  const stop = async (): Promise<void> => void (await agent.call(service, 'stopJob', { ...fenced, kind }, limits));
  if (does === 'stop') return asRetry(await attempt(deps, stop));
  const request = { ...fenced, kind, release: task.to, secrets: secretsOf(record, task) ?? task.secretsBefore ?? '' };
  const outcome = await attempt(deps, async () => void (await agent.call(service, 'startJob', request, limits)));
  if (outcome.kind !== 'refused') return outcome;
  // An error does not prove that the job has not started.
  const status = await agent.call(service, 'job', { updateId, kind }, limits).catch(() => null);
  if (status?.state !== 'none') return asRetry(outcome);
  await bestEffort(stop);
  const failure = failureFrom(task.nodeId, task.phase, outcome.error, 'job', checkLogAdvice(record, task.nodeId));
  return { kind: 'refused', ms: outcome.ms, failure };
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
async function takeHold({ agent, record, task, fenced, limits }: Host, drainMs?: number): Promise<void> {
  const { service } = record;
  // A last resort would stay in rotation.
  if (drainMs !== undefined) await agent.call(service, 'lastResort', { epoch: fenced.epoch, on: false }, quick);
  const hold = { ...fenced, held: true, ...(sharesHost(record, task) && { sharesHost: true as const }) };
  // After an activation, the host ignores a drain as delayed unless a new hold precedes it.
  const wasActivated = task.direction === 'back' || task.phase !== 'draining';
  try {
    if (drainMs === undefined || wasActivated) await agent.call(service, 'hold', hold, quick);
    if (drainMs !== undefined) await agent.call(service, 'hold', { ...hold, drainMs }, quick);
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'unavailable') throw thrown;
    const { heldBy, trial, rotation } = await agent.call(service, 'report', {}, quick);
    if (trial !== null && drainMs !== undefined && !isDrained(rotation, drainMs)) throw thrown;
    if (heldBy?.service === service && heldBy.updateId !== fenced.updateId) {
      const former = { ...fenced, updateId: heldBy.updateId };
      if (trial !== null) await bestEffort(() => agent.call(service, 'rollback', former, limits));
      await bestEffort(() => agent.call(service, 'hold', { ...former, held: false }, quick));
    }
    throw thrown;
  }
}

function isDrained(rotation: Rotation | undefined, drainMs: number): boolean {
  return rotation?.state === 'draining' ? rotation.forMs >= drainMs : rotation?.state !== 'in';
}

async function releaseHold({ agent, record, fenced }: Host): Promise<StepOutcome> {
  await bestEffort(() => agent.call(record.service, 'hold', { ...fenced, held: false }, quick));
  return { kind: 'ok', ms: 0 };
}

/** A host refuses the switch to a process that has just failed. The planner then sees why. */
async function activate(deps: DeploymentsDeps, host: Host, beside: string | undefined): Promise<void> {
  if (beside === undefined) return sendActivation(deps, host, {});
  try {
    await sendActivation(deps, host, { beside });
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'refused') throw thrown;
    const now = (await host.agent.call(host.record.service, 'report', {}, quick)).beside;
    throw now?.incarnation === beside && now.state === 'healthy' && !now.ending ? thrown : asTransient(thrown);
  }
}

async function sendActivation(
  deps: DeploymentsDeps,
  { agent, record, task, fenced, limits }: Host,
  beside: { beside?: string },
): Promise<void> {
  const action = operationOf(record, task);
  if (action === null) {
    const { trialMs, healthTimeoutMs } = limitsOf(timingOf(record, task));
    const secrets = secretsOf(record, task);
    const request = {
      ...fenced,
      release: task.to,
      // The guard must not end the trial during the drain before a rollback.
      trialMs: trialMs + (record.deployment.rotation?.drainMs ?? 0),
      healthTimeoutMs,
      bootsMax: record.options.bootsMax,
      ...(secrets === undefined ? {} : { secrets }),
      ...beside,
      ...(sharesHost(record, task) && { sharesHost: true as const }),
      ...(record.deployment.leavesOverlays && { leavesOverlays: true as const }),
      ...(beside.beside === undefined && smokeOrderOf(record, task)),
      ...(await judgeOf(deps, record, task)),
    };
    await agent.call(record.service, 'activate', request, limits);
  } else if (!retires(task)) {
    const { process } = record.deployment;
    await agent.call(record.service, 'operate', { ...fenced, action, ...(process && { process }), ...beside }, limits);
  }
}
