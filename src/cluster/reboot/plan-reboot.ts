/**
 * Chooses the next step of a rolling reboot. Pure. A host passes the gates of an update and those of its services, drains,
 * and passes them again. Nothing can be rolled back, so the first failure ends the reboot.
 */
import { downtimeKey, type RebootFacts, type RebootInstance, rebootHoldMs } from '../../ports/reboots.ts';
import { findNode, waited } from '../../rollout/observation.ts';
import { type FailureKind, inFlightPhases } from '../../rollout/record.ts';
import { type WaitReason, waitFor } from '../../rollout/waits.ts';
import { planNext } from '../update/gates.ts';
import { healthProblemOf, type Observation } from '../update/observation.ts';
import { failStep } from '../update/plan-rollback.ts';
import type { NodeTask, UpdateRecord, UpdateStep } from '../update/record.ts';
import { judgeNode } from '../update/soak.ts';
import { describeWait, waitReason } from '../update/waits.ts';

/** A paused deployment must not move a reboot from the night into the day, ms. */
const workLimitMs = 3_600_000;
/** How long another member has to take over after a `stepDown`, ms. */
const takeOverMs = 30_000;
const again = 'then run `claudecluster nodes reboot` for the remaining hosts';

interface Turn {
  observation: Observation;
  record: UpdateRecord;
  task: NodeTask;
}

/** The host in flight, or else the next one. The leader is last, whatever its place in the list is. */
export function taskInTurn({ tasks }: UpdateRecord, self: string): NodeTask | undefined {
  const open = tasks.filter(({ phase }) => phase === 'staged');
  return (
    tasks.find(({ phase }) => inFlightPhases.includes(phase)) ?? open.find(({ nodeId }) => nodeId !== self) ?? open[0]
  );
}

export const healthyParts = (instances: RebootInstance[]): string[] =>
  instances.flatMap(({ service, healthy }) => healthy.map((part) => `${part} of ${service}`));

/** Those of `before` that are not healthy now. A part that an operator has stopped or removed since does not count. */
export function lostParts(before: string[], instances: RebootInstance[]): string[] {
  return before.filter((name) => {
    const [part = '', service] = name.split(' of ');
    const now = instances.find((one) => one.service === service);
    return now !== undefined && !now.healthy.includes(part) && !now.unused?.includes(part);
  });
}

export function planReboot(observation: Observation, record: UpdateRecord): UpdateStep {
  const { failure, requested } = record;
  if (failure !== null) {
    const isMissing = failure.kind === 'start' || failure.kind === 'health';
    return { kind: 'finish', outcome: 'failed', operatorMust: isMissing ? failure.next : null };
  }
  const task = taskInTurn(record, observation.self);
  if (task === undefined) return { kind: 'finish', outcome: 'committed', operatorMust: null };
  const turn = { observation, record, task };
  const { nodeId, address, phase, to } = task;
  if (findNode(observation, nodeId) === undefined)
    return failStep(
      task,
      'operator',
      'removed from the cluster',
      'a node of the cluster',
      `check \`claudecluster status\`, ${again}`,
    );
  const { facts } = observation.reboot ?? {};
  const hasBooted = phase !== 'staged' && facts !== undefined && facts.bootId !== task.reboot?.bootBefore;
  // It has booted for another reason, and so ignores the command.
  if (hasBooted && phase === 'draining') return { kind: 'activate', nodeId, address, release: to };
  if (phase === 'trial' || (phase === 'activating' && (hasBooted || facts === undefined || facts.requested)))
    return planReturn(turn, hasBooted);
  if (requested === 'abort') return abort(task);
  if (requested !== 'pause') return planDeparture(turn);
  return undrain(turn) ?? waitFor(observation, 'pause', null, waitReason('operator'), `paused before ${nodeId}`, 0);
}

const undrain = ({ observation, record, task: { nodeId, address } }: Turn): UpdateStep | null =>
  observation.reboot?.facts?.held?.updateId === record.id ? { kind: 'undrain', nodeId, address } : null;

const abort = (task: NodeTask): UpdateStep =>
  failStep(
    task,
    'operator',
    'aborted by an operator',
    'the reboot to continue',
    `check \`claudecluster status\`, ${again}`,
  );

interface Limit {
  timer: string;
  ms: number;
  kind: FailureKind;
  next?: string;
}

function waitOrFail({ observation, task }: Turn, reason: WaitReason, seen: string, limit: Limit): UpdateStep {
  const { timer, ms, kind, next = `fix the cause, ${again}` } = limit;
  const key = `${timer}:${task.nodeId}`;
  if (waited(observation, key) < ms) return waitFor(observation, key, task.nodeId, reason, seen, ms);
  return failStep(task, kind, seen, `${describeWait(reason)} within ${Math.round(ms / 1000)}s`, next);
}

/** Until the host has accepted the reboot. A command that was lost passes every gate again. */
function planDeparture(turn: Turn): UpdateStep {
  const { observation, record, task } = turn;
  const { nodeId } = task;
  const { facts, problem = 'no response', instances, work } = observation.reboot ?? {};
  const gate: Limit = { timer: 'gate', ms: record.options.gateTimeoutMs, kind: 'quorum' };
  const busy = work ?? facts?.busy;
  if (facts === undefined || (instances === undefined && !busy))
    return waitOrFail(turn, waitReason('reachable', nodeId), problem, gate);
  if (facts.forbidden)
    return failStep(task, 'activate', facts.forbidden.seen, 'a host that may reboot', facts.forbidden.next);

  const closed = busy
    ? waitOrFail(turn, waitReason('work', nodeId), busy, { timer: 'work', ms: workLimitMs, kind: 'activate' })
    : passServices(turn, instances ?? [], gate);
  // A deployment may need the host's hold, and visitors may need its instances.
  if (closed !== null) return undrain(turn) ?? closed;
  return passVoters(turn) ?? planDrain(turn, facts, instances ?? []);
}

function objectionOf({ reboot }: UpdateRecord, { service, objection }: RebootInstance): string | undefined {
  const isAccepted = objection?.kind && reboot?.accepted.includes(downtimeKey({ kind: objection.kind, service }));
  return isAccepted ? undefined : objection?.seen;
}

function passServices(turn: Turn, instances: RebootInstance[], gate: Limit): UpdateStep | null {
  const { observation, record, task } = turn;
  const key = `settle:${task.nodeId}`;
  for (const instance of instances) {
    const { service, unsettled } = instance;
    const reason = waitReason('spare-instance', service, task.nodeId);
    const seen = objectionOf(record, instance);
    if (seen) return waitOrFail(turn, reason, seen, gate);
    if (unsettled === undefined || waited(observation, key) >= unsettled.settleMs) continue;
    const { nodeId, settleMs } = unsettled;
    return waitFor(observation, key, task.nodeId, reason, `${nodeId} settles in the load balancer`, settleMs);
  }
  return null;
}

/** The gates and the hand-over of an update (P1). */
function passVoters({ observation, record, task }: Turn): UpdateStep | null {
  const step = planNext(observation, record, task);
  if (step.kind === 'failed') return { ...step, failure: { ...step.failure, next: `fix the cause, ${again}` } };
  return step.kind === 'drain' ? null : step;
}

/** It comes last, so that the leadership has no time to return. */
function planStepDown({ observation, task }: Turn, instances: RebootInstance[]): UpdateStep | null {
  const { nodeId, address } = task;
  const tried = task.reboot?.steppedDown ?? [];
  for (const { service, handOver } of instances)
    if (handOver?.successor && !tried.includes(service))
      return { kind: 'moveServiceLeader', nodeId, address, service, successor: handOver.successor };
  const open = instances.find(({ service, handOver }) => handOver && tried.includes(service));
  const key = `take-over:${nodeId}`;
  if (open === undefined || waited(observation, key) >= takeOverMs) return null;
  return waitFor(
    observation,
    key,
    nodeId,
    waitReason('service-leader', open.service, nodeId),
    'none leads yet',
    takeOverMs,
  );
}

function planDrain(turn: Turn, { held }: RebootFacts, instances: RebootInstance[]): UpdateStep {
  const { observation, record, task } = turn;
  const { nodeId, address, to } = task;
  const timer = (name: string): number => waited(observation, `${name}:${nodeId}`);
  const isHeld = held?.updateId === record.id && task.phase !== 'staged';
  const drainMs = Math.max(0, ...instances.map((one) => one.drainMs));
  const { gateTimeoutMs } = record.options;
  if (
    timer('first:activate') >= gateTimeoutMs + drainMs ||
    (!isHeld && timer('first:drain') >= 4 * gateTimeoutMs + drainMs)
  ) {
    const seen = record.waiting?.seen ?? 'no response';
    return failStep(task, 'activate', seen, `${nodeId} to accept the reboot`, `check the log of ${nodeId}, ${again}`);
  }
  if (!isHeld || timer('last:drain') === 0 || timer('last:drain') > rebootHoldMs / 3)
    return { kind: 'drain', nodeId, address };
  if (held.forMs >= drainMs) return planStepDown(turn, instances) ?? { kind: 'activate', nodeId, address, release: to };
  return waitFor(observation, `drained:${nodeId}`, nodeId, waitReason('requests', nodeId), 'out of rotation', drainMs);
}

/** One time limit covers the boot, the heartbeats and the services. */
function planReturn(turn: Turn, hasBooted: boolean): UpdateStep {
  const { observation, record, task } = turn;
  const { nodeId, address } = task;
  const node = findNode(observation, nodeId);
  const { facts, instances, problem = 'no response' } = observation.reboot ?? {};
  // A host that is about to go down still looks healthy, so it keeps its reservation (P1).
  if (record.requested === 'abort' && (hasBooted || node?.status === 'offline')) return abort(task);
  const refused = `Further reboots are refused until ${nodeId} is healthy, or removed with \`claudecluster nodes remove ${nodeId} --dead\``;
  const limit = { timer: 'boot', ms: record.reboot?.bootTimeoutMs ?? 0 };
  if (!hasBooted || node === undefined) {
    const next = `${nodeId} has not returned from its reboot. Open its console, and boot the previous kernel if the new one fails. ${refused}`;
    return waitOrFail(turn, waitReason('boot', nodeId), facts ? 'it is shutting down' : 'no response', {
      ...limit,
      kind: 'start',
      next,
    });
  }
  const next = `${nodeId} has booted, but is not as healthy as before; see \`claudecluster status\`. ${refused}`;
  const wait = (seen: string): UpdateStep =>
    waitOrFail(turn, waitReason('return', nodeId), seen, { ...limit, kind: 'health', next });
  const { health } = node;
  if (!health?.healthy) return wait(healthProblemOf(node) ?? '');
  if (task.phase === 'activating') return { kind: 'trial', nodeId, incarnation: health.incarnation };
  // The observer counts the heartbeats of one incarnation (P4).
  const verdict = judgeNode(observation, node, '', health.release.buildHash, record.options);
  if (!verdict.stable) return wait(verdict.seen);
  if (instances === undefined) return wait(problem);
  const lost = lostParts(task.reboot?.healthy ?? [], instances);
  if (lost.length > 0) return wait(`not healthy yet: ${lost.slice(0, 5).join(', ')}`);
  const settling = instances.find(
    ({ service, isSettling }) => isSettling && task.reboot?.healthy?.includes(`web of ${service}`),
  );
  return settling
    ? wait(`${settling.service} settles in the load balancer`)
    : { kind: 'commit', nodeId, address, done: true };
}
