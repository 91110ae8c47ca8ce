/**
 * The planner's rules for a canary share. Pure.
 * Once `web` is healthy beside the old process everywhere, each host sends a share of its clients there. Nothing is on
 * trial, so the share ends with that process or with the switch. The hosts' reports say who has a share, so any leader
 * continues it.
 */

import { busyNodes, waited } from '../../rollout/observation.ts';
import { waitFor } from '../../rollout/waits.ts';
import { failsTooOften } from '../../services/errors.ts';
import type { DeploymentRecord, DeploymentStep, Host, ServiceObservation } from '../model/record.ts';
import { isDue, isSharing } from '../model/task-rules.ts';
import { giveUp } from './host-trial.ts';
import { countFaults, describeShares, errorLimitsFor, sumOfShares } from './plan-errors.ts';
import { hostOf } from './plan-host.ts';
import { healthyBeside, isAction, planWaiting, waitingTasks } from './plan-overlap.ts';
import { waitReason } from './waits.ts';

/** With fewer requests, the serving release has no share of errors that the sum could be compared with. */
const leastCompared = 100;

/** Returns null if no share is due. */
export function planShare(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  const tasks = isSharing(record) && !record.revertBegun ? waitingTasks(record) : [];
  if (tasks.length === 0) return null;
  const hosts = tasks.flatMap((task) => hostOf(observation, record, task) ?? []);
  const busy = busyNodes(observation);
  const idle = hosts.filter(({ task }) => !busy.has(task.nodeId));
  const hasFailed = hosts.some(({ report }) => report.lastBeside?.updateId === record.id);
  const verdict = hasFailed ? null : judgeSum(observation, record, hosts);
  // The host that failed may hash its copy for a while. No client must get the release meanwhile.
  const percent = hasFailed || verdict !== null ? 0 : (record.deployment.canaryShare ?? 0);
  const needed = planWaiting(observation, record, tasks).filter((step) => step !== null);
  const action = verdict ?? needed.find(isAction);
  if (action !== undefined && isAction(action)) return action;
  for (const host of idle) {
    const step = planPercent(host, percent);
    if (step !== null) return step;
  }
  const hasBegun =
    percent > 0 && (waited(observation, 'canary') > 0 || hosts.some(({ report }) => report.beside?.share));
  return hasBegun ? planCanaryWait(observation, record) : (verdict ?? needed[0] ?? waitForResponse(observation));
}

const waitForResponse = (observation: ServiceObservation): DeploymentStep =>
  waitFor(observation, 'answer', null, waitReason('response'), 'in progress', 0);

/** Returns null if the host has this share, or cannot be given it now. */
function planPercent(host: Host, percent: number): DeploymentStep | null {
  const { record, task, report, timer } = host;
  const { incarnation, share = 0 } = healthyBeside(record, task, report) ?? {};
  if (incarnation === undefined || share === percent) return null;
  if (percent > 0 && timer('first:share') >= record.options.gateTimeoutMs)
    return giveUp(host, 'activate', `its proxy did not send ${percent} % of the clients to the new release`);
  const { nodeId, address } = task;
  return isDue(timer('last:share')) ? { kind: 'share', nodeId, address, incarnation, percent } : null;
}

/** Each of many hosts may see too few requests for a verdict of its own. The one with the most failures gives evidence. */
function judgeSum(observation: ServiceObservation, record: DeploymentRecord, hosts: Host[]): DeploymentStep | null {
  const failuresOf = ({ report }: Host): number => countFaults(report.requests?.seen);
  const [worst] = hosts
    .filter(({ task }) => errorLimitsFor(record, task) !== null)
    .toSorted((one, two) => failuresOf(two) - failuresOf(one));
  const limits = worst && errorLimitsFor(record, worst.task);
  const sum = sumOfShares(observation, record);
  if (!limits || sum.before.requests < leastCompared || !failsTooOften(limits, sum)) return null;
  const { task, timer } = worst;
  if (timer('first:failBeside') >= record.options.gateTimeoutMs)
    return giveUp(worst, 'stability', describeShares(observation, record, task));
  const { nodeId, address } = task;
  const maySend = isDue(timer('last:failBeside')) && !busyNodes(observation).has(nodeId);
  return maySend ? { kind: 'failBeside', nodeId, address, cause: 'errors' } : waitForResponse(observation);
}

/** A pause keeps the share, and holds the end of `--canary-for`. */
function planCanaryWait(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep {
  const canaryMs = record.requested === 'pause' ? 0 : record.options.canaryMs;
  if (canaryMs > 0 && waited(observation, 'canary') >= canaryMs) return { kind: 'canaryPassed' };
  const seen = `${record.requested === 'pause' ? 'paused; ' : ''}${record.deployment.canaryShare} % of the clients get ${record.target.version}`;
  return waitFor(observation, 'canary', null, waitReason('operator'), seen, canaryMs);
}
