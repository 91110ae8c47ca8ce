/** Extends the strategy of updates with the records of the kind 'reboot': what they observe, record and execute. */
import { asClusterError, ClusterError } from '../../errors.ts';
import type { RebootCommand, RebootPorts } from '../../ports/reboots.ts';
import { asRetry, attempt } from '../../rollout/attempt.ts';
import { changeTask, withoutEvents } from '../../rollout/change.ts';
import { currentTask, nodeOf, type StepOutcome, type TaskPhase } from '../../rollout/record.ts';
import type { ChangeRules, Strategy } from '../../rollout/strategy.ts';
import { dropTimers, noteAwait, waitsAt } from '../../rollout/timers.ts';
import { execute } from '../execute.ts';
import type { Observer, ObserverDeps } from '../observe.ts';
import type { Observation } from '../update/observation.ts';
import { describeUpdateStep, type UpdateRecord, type UpdateStep } from '../update/record.ts';
import { healthyParts, planReboot, taskInTurn } from './plan-reboot.ts';

type UpdateStrategy = Strategy<UpdateRecord, Observation, UpdateStep>;
type Changes = ChangeRules<UpdateRecord, Observation, UpdateStep>;
type Deps = ObserverDeps & { reboots: RebootPorts };

/** Each poll asks every service of the host, ms. */
const pollMs = 1_000;

export function withReboots(update: UpdateStrategy, deps: Deps, observer: Observer): UpdateStrategy {
  const { rules } = update;
  return {
    ...update,
    rules: {
      ...rules,
      planBetweenHosts: (seen, record) => (record.reboot ? planReboot : rules.planBetweenHosts)(seen, record),
      planActive: (seen, record, task) => (record.reboot ? planReboot : rules.planActive)(seen, record, task),
      planMeanwhile: (seen, record, active) =>
        record.reboot ? null : (rules.planMeanwhile?.(seen, record, active) ?? null),
    },
    changes: changesOf(update.changes),
    observe: (timers, record, ...rest) =>
      record.reboot
        ? observe(deps, observer, waitsAt(timers, deps.clock.nowMs()), record)
        : update.observe(timers, record, ...rest),
    execute: (step, record, signal) =>
      record.reboot ? executeStep(deps, step, record) : update.execute(step, record, signal),
    runsConcurrently: (record, step) => !record.reboot && update.runsConcurrently(record, step),
    idlePollMs: (key) => (/^(boot|work|drained|settle|pause)\b/.test(key) ? pollMs : 0),
    noteAwait(timers, key, nowMs) {
      noteAwait(timers, key, nowMs);
      // The time for other work or for a pause counts against no other limit.
      if (key.startsWith('work:') || key === 'pause') dropTimers(timers, (one) => one !== key);
    },
    noteStep(timers, step, outcome, nowMs) {
      update.noteStep?.(timers, step, outcome, nowMs);
      // The gates were open, and the host has not booted. A later wait gets its whole time.
      if (step.kind === 'drain') for (const name of ['gate', 'boot']) timers.delete(`${name}:${step.nodeId}`);
      if (step.kind === 'moveServiceLeader') timers.delete(`take-over:${step.nodeId}`);
    },
  };
}

/**
 * The order matters. A deployment writes its record before it asks the hosts, and this asks the host before it reads the
 * records, so one of them sees the other. The Raft group comes last, because its answers must be fresh (P1).
 */
async function observe(
  deps: Deps,
  observer: Observer,
  waits: Observation['waits'],
  record: UpdateRecord,
): Promise<Observation> {
  const task = taskInTurn(record, deps.selfNodeId);
  const isPaused = record.requested === 'pause';
  const reboot: Observation['reboot'] = {};
  if (task !== undefined && record.failure === null) {
    const waiting = record.tasks.flatMap(({ nodeId, phase }) => (phase === 'staged' ? nodeId : []));
    try {
      reboot.facts = await deps.reboots.ask(task, { does: 'inspect' });
      reboot.work = await deps.reboots.work();
      const isWaiting = reboot.work || reboot.facts.busy || isPaused;
      if (!isWaiting || task.phase === 'trial') reboot.instances = await deps.reboots.instances(task.nodeId, waiting);
    } catch (thrown) {
      reboot.problem = asClusterError(thrown).message;
    }
  }
  const observation = await observer.observe(
    waits,
    (nodes) =>
      new Set(nodes.flatMap(({ nodeId, role }) => (role === 'voter' || nodeId === task?.nodeId ? nodeId : []))),
  );
  return { ...observation, reboot };
}

const phaseTexts: Partial<Record<TaskPhase, string>> = { trial: 'has booted', committed: 'healthy again' };

function stepText(step: UpdateStep, phase: TaskPhase | null): string | null {
  if (step.kind === 'trial' || step.kind === 'commit' || (step.kind === 'drain' && phase !== 'staged')) return null;
  if (step.kind === 'activate') return phase === 'draining' ? `reboot ${step.nodeId}` : null;
  return describeUpdateStep(step);
}

const changesOf = (update: Changes): Changes => ({
  ...update,
  words: {
    ...update.words,
    stepEvent: (record, step, phase) => (record.reboot ? stepText(step, phase) : describeUpdateStep(step)),
    phaseEvent: (record, { phase }) => record.reboot && phaseTexts[phase],
  },
  beforeStep(record, step, observation) {
    const change = update.beforeStep(record, step, observation);
    return record.reboot ? withoutEvents(noteHost(change.record, step, observation)) : change;
  },
  mayAbandonTrial: (record) => record.reboot !== undefined,
  // No release is to blame for a kernel.
  complete: (before, change) => ({ ...update.complete(before, change), ...(before.reboot && { quarantine: null }) }),
});

function noteHost(record: UpdateRecord, step: UpdateStep, { reboot: seen }: Observation): UpdateRecord {
  if (!['drain', 'undrain', 'activate', 'moveServiceLeader'].includes(step.kind) || seen?.facts === undefined)
    return record;
  const { nodeId, phase, reboot: before } = currentTask(record, nodeOf(step) ?? '');
  const bootBefore = phase === 'staged' || before === undefined ? seen.facts.bootId : before.bootBefore;
  const healthy = [...new Set([...(before?.healthy ?? []), ...healthyParts(seen.instances ?? [])])];
  // A member may lead again by the time of the next drain.
  const tried = step.kind === 'undrain' ? [] : (before?.steppedDown ?? []);
  const steppedDown = step.kind === 'moveServiceLeader' ? [...tried, step.service] : tried;
  return changeTask(record, nodeId, { reboot: { bootBefore, healthy, steppedDown } });
}

const isOnline = async ({ membership }: Deps, nodeId: string): Promise<boolean> =>
  (await membership.getAllNodes()).some((node) => node.nodeId === nodeId && node.status !== 'offline');

async function executeStep(deps: Deps, step: UpdateStep, record: UpdateRecord): Promise<StepOutcome> {
  const nodeId = nodeOf(step);
  if (nodeId === null || step.kind === 'trial' || step.kind === 'commit') return execute(step, record, deps);
  const task = currentTask(record, nodeId);
  const fenced = { updateId: record.id, epoch: record.epoch };
  const order = { ...fenced, bootId: task.reboot?.bootBefore ?? '', event: record.lastEvent };
  const demand = async (command: RebootCommand, effect: 'held' | 'requested'): Promise<void> => {
    const facts = await deps.reboots.ask(task, command);
    if (facts[effect] || facts.bootId !== order.bootId) return;
    throw new ClusterError('unavailable', `${nodeId} is ${facts.busy ? `busy with ${facts.busy}` : 'not drained'}`);
  };
  const release = () => deps.reboots.ask(task, { does: 'release', ...order });
  const run = async (): Promise<void> => {
    if (step.kind === 'drain') await demand({ does: 'hold', ...order }, 'held');
    else if (step.kind === 'undrain') await release();
    else if (step.kind === 'activate')
      await demand({ does: 'reboot', ...order, acceptDowntime: record.options.acceptDowntime }, 'requested');
    else if (step.kind === 'moveServiceLeader') {
      // The record says that it was tried, so a failure is shown once and not repeated.
      const problem = await deps.reboots.stepDown(task, step.service, { ...fenced, to: step.successor });
      if (problem !== '') throw new ClusterError('unavailable', `stepDown failed: ${problem}`);
    } else if (step.kind === 'failed' && task.phase !== 'staged') {
      // A delayed command may have arrived since. The host then keeps its reservation until it is back (P1).
      const facts = await release().catch(() => null);
      if (task.phase !== 'activating' || ['start', 'health'].includes(step.failure.kind)) return;
      if (facts === null ? await isOnline(deps, nodeId) : facts.requested)
        throw new ClusterError('unavailable', `${nodeId} may be shutting down`);
    }
  };
  return asRetry(await attempt(deps, run));
}
