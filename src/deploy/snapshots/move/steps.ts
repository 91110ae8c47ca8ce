/**
 * What the leader does in each phase of a move. A step begins by asking the hosts, so any leader can repeat it at any
 * time. It returns its outcome, or throws ClusterError.
 */
import { sum } from '../../../base/sum.ts';
import { ClusterError } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { TaskProgress } from '../../../ports/snapshots.ts';
import { releaseFailureKinds } from '../../../rollout/record.ts';
import type { InstanceReport } from '../../../services/messages.ts';
import { type Definition, findRelease, noRelease } from '../../model/definition.ts';
import type { DeploymentRecord } from '../../model/record.ts';
import { staysStopped } from '../../model/task-rules.ts';
import { existing } from '../restore/gather.ts';
import { firstRefusal, onlineNode, type RestoreDeps } from '../restore/restorer.ts';
import { runTask } from '../tasks.ts';
import type { runningPhases } from './api.ts';
import { countHeldRequests, readCountSeries } from './held-requests.ts';
import { copyHot, type Route, runPass } from './passes.ts';
import type { Outcome } from './phases.ts';
import { moveBackAdvice, pauseMsOf } from './plan-move.ts';
import { type Attempt, deliverSites, prepareTarget, requireForwarding, requireFreePort } from './prepare.ts';
import type { Move } from './state.ts';

export interface Step extends Attempt {
  deps: RestoreDeps;
  /** As they were when the attempt began, in the order in which they start. */
  definitions: Definition[];
  onProgress(progress: TaskProgress): void;
}

/** Requests wait meanwhile, so the leader notices the end of a deployment this quickly, ms. */
const pollMs = 100;
const deploymentsMax = 3;
/** A release that has failed its trial gets this long to become healthy, and must then stay so for a while, ms. */
const recoveryMs = 90_000;
const recoveredForMs = 10_000;
const quick = { timeoutMs: 5_000 };

const reportOf = ({ deps }: Step, service: string, node: NodeInfo): Promise<InstanceReport> =>
  deps.agents(node).call(service, 'report', {}, quick);

async function routeOf({ deps, move, onProgress }: Step): Promise<Route> {
  return { source: await onlineNode(deps, move.from), target: await onlineNode(deps, move.to), onProgress };
}

/** Returns the definition once the service has no running deployment. */
async function awaitIdle({ deps, signal }: Step, service: string): Promise<Definition> {
  for (;;) {
    const definition = await existing(deps, service);
    if (definition.running === null) return definition;
    if (signal.aborted || !deps.raft.isLeader())
      throw new ClusterError('unavailable', `${definition.running.id} is running`);
    await deps.clock.sleep(pollMs, signal);
  }
}

/** Returns the ended deployment, or null if the host needs none. */
async function deploy(step: Step, service: string, action: 'stop' | 'start'): Promise<DeploymentRecord | null> {
  const { deps, move, signal } = step;
  const request = { service, action, by: `${move.by}, for a move`, isOperator: true, restore: move.id };
  const refused = await firstRefusal(deps, request);
  if (refused?.code === 'already-at-target') return null;
  if (refused !== undefined) throw new ClusterError('refused', refused.seen, { next: refused.next });
  if (signal.aborted) throw new ClusterError('unavailable', 'the move has changed');
  const { id } = await deps.startDeployment(request);
  await awaitIdle(step, service);
  return deps.journalOf(service).get(id);
}

async function copy(step: Step): Promise<Outcome> {
  const { deps, move, definitions, onProgress } = step;
  const target = await onlineNode(deps, move.to);
  onProgress({ step: 'sending the release' });
  for (const { name } of definitions) await prepareTarget(step, await awaitIdle(step, name), target);
  if (move.usesOldCopy) return { kind: 'done' };
  for (const definition of definitions) await requireForwarding(step, definition);

  const route = await routeOf(step);
  const copies = [];
  for (const { name } of definitions) copies.push(await copyHot(step, route, name));
  // The copy may have taken hours. A host that another deployment holds would prolong the pause.
  for (const definition of definitions) await requireForwarding(step, definition);
  for (const node of [route.source, route.target]) await awaitFreeHost(step, node);
  for (const definition of definitions) await requireFreePort(step, definition);
  const ofSource = { requires: [], withData: false, withLastingRequests: true };
  const parts = await Promise.all(
    definitions.map(async (definition) => ({
      definition,
      release: findRelease(definition, definition.current) ?? noRelease,
      source: { facts: await deps.agents(route.source).call(definition.name, 'facts', ofSource) },
    })),
  );
  const predictedMs = pauseMsOf(parts, sum(copies.map(({ passMs }) => passMs)));
  return { kind: 'done', copiedBytes: sum(copies.map(({ bytes }) => bytes)), predictedMs };
}

async function awaitFreeHost(step: Step, node: NodeInfo): Promise<void> {
  const { deps, move, signal, onProgress } = step;
  for (;;) {
    const { heldBy } = await reportOf(step, move.services[0] ?? '', node);
    if (heldBy === null) return;
    const message = `${heldBy.updateId} is changing ${node.nodeId}`;
    if (signal.aborted || !deps.raft.isLeader()) throw new ClusterError('unavailable', message);
    onProgress({ step: `waiting: ${message}` });
    await deps.clock.sleep(10 * pollMs, signal);
  }
}

const isDown = (report: InstanceReport): boolean =>
  report.trial === null && (staysStopped(report) || report.state === 'absent');

/** A caller stops before the services that it calls, so that it can finish its requests. */
async function stop(step: Step): Promise<Outcome> {
  const { deps, move, definitions } = step;
  const source = await onlineNode(deps, move.from);
  const countSeries: Move['countSeries'] = {};
  for (const definition of definitions.toReversed()) {
    const { name } = definition;
    await awaitIdle(step, name);
    if (isDown(await reportOf(step, name, source))) continue;
    // Without the hold, a stopped service answers 503 at once.
    await deliverSites(step, definition, [move.from]);
    countSeries[name] = await readCountSeries(step, definition);
    const record = await deploy(step, name, 'stop');
    const report = await reportOf(step, name, source);
    if (isDown(report)) continue;
    const seen = record?.failure?.seen ?? `it is ${report.state}`;
    return {
      kind: 'failed',
      why: `${name} did not stop on ${move.from}: ${seen}`,
      next: `\`claudecluster logs ${name}\``,
    };
  }
  return { kind: 'done', countSeries };
}

async function sealAndCopy(step: Step): Promise<Outcome> {
  const { deps, move, epoch, signal } = step;
  const route = await routeOf(step);
  const copyLast = async (service: string): Promise<number> => {
    const request = { epoch, move: move.id, to: move.to };
    await deps.agents(route.source).call(service, 'seal', request, { timeoutMs: 60_000, signal });
    return (await runPass(step, route, service, 'last')).copiedBytes;
  };
  return { kind: 'done', lastBytes: sum(await Promise.all(move.services.map(copyLast))) };
}

async function swap(step: Step): Promise<Outcome> {
  const { deps, move, epoch, signal, definitions } = step;
  const node = await onlineNode(deps, move.to);
  const swapIn = async ({ name: service, current, secrets }: Definition): Promise<void> => {
    const host = { service, node, epoch };
    const earlier = move.targetSeals[service];
    const unstarted = current && {
      unstarted: { release: current, ...(secrets && { secrets: secrets.revision }), stays: true },
    };
    const isOldCopy = move.usesOldCopy && earlier !== undefined;
    if (isOldCopy) await runTask(deps, host, deps.clock.randomId(8), { does: 'set-aside', move: earlier }, { signal });
    const side = isOldCopy
      ? ({ aside: earlier, to: 'replaced' } as const)
      : ({ aside: move.id, to: 'restored' } as const);
    await runTask(deps, host, deps.clock.randomId(8), { does: 'swap', ...side, ...unstarted }, { signal });
    // The seal has kept the host from starting on its old copy, or on none.
    if (earlier !== undefined) await deps.agents(node).call(service, 'unseal', { epoch, move: earlier });
  };
  await Promise.all(definitions.map(swapIn));
  return { kind: 'done' };
}

/** `healthyAtMs` is by the wall clock. */
type Start = { deployment?: string } & (
  | { kind: 'healthy'; healthyAtMs: number }
  /** 'kept': it has failed its trial, but still runs and may recover. */
  | { kind: 'failed' | 'kept'; why: string }
);

const healthySince = ({ deps }: Step, { healthyForMs }: InstanceReport): number =>
  Date.parse(deps.clock.wallIso()) - healthyForMs;

/** The requests that have waited may keep the release from passing its trial. Returns null if it stays unhealthy. */
async function awaitRecovery(step: Step, service: string, nodeId: string): Promise<Start | null> {
  const { deps, signal } = step;
  for (const untilMs = deps.clock.nowMs() + recoveryMs; deps.clock.nowMs() < untilMs && !signal.aborted;) {
    const report = await reportOf(step, service, await onlineNode(deps, nodeId));
    if (report.state === 'healthy' && report.healthyForMs >= recoveredForMs)
      return { kind: 'healthy', healthyAtMs: healthySince(step, report) };
    await deps.clock.sleep(10 * pollMs, signal);
  }
  return null;
}

async function startOn(step: Step, service: string, nodeId: string): Promise<Start> {
  const { deps } = step;
  let record: DeploymentRecord | null = null;
  for (let count = 0; ; count += 1) {
    const { stopped, last } = await awaitIdle(step, service);
    const report = await reportOf(step, service, await onlineNode(deps, nodeId));
    const { state, reason, trial } = report;
    const deployment = last?.action === 'start' && { deployment: last.id };
    const failure = record?.tasks.find((task) => task.nodeId === nodeId)?.failure ?? record?.failure;
    if (state === 'healthy' && trial === null && !stopped && !failure?.kept)
      return { kind: 'healthy', healthyAtMs: healthySince(step, report), ...deployment };

    const why = `${service} did not start on ${nodeId}: ${failure?.seen ?? (reason || `it is ${state}`)}`;
    const isFinal = failure && (failure.kind === 'operator' || releaseFailureKinds.includes(failure.kind));
    if (failure?.kept) return { kind: 'kept', why, ...deployment };
    if (isFinal || count === deploymentsMax) return { kind: 'failed', why, ...deployment };
    record = await deploy(step, service, 'start');
    // It runs already, as after a reboot, and its checks decide.
    if (record === null && state === 'starting')
      throw new ClusterError('unavailable', `${service} is starting on ${nodeId}`);
  }
}

/** One service that fails must not keep the others from their start. */
async function startAll(step: Step, nodeId: string): Promise<Map<string, Start>> {
  const { services, stopped } = step.move;
  const starts = new Map<string, Start>();
  for (const service of services.filter((name) => !stopped.includes(name))) {
    step.onProgress({ step: `starting ${service}` });
    const start = await startOn(step, service, nodeId).catch((thrown: unknown): Start => {
      if (!(thrown instanceof ClusterError) || thrown.code !== 'refused') throw thrown;
      return { kind: 'failed', why: `${service} cannot start on ${nodeId}: ${thrown.message}` };
    });
    starts.set(service, start);
  }
  const kept = [...starts].filter(([, { kind }]) => kind === 'kept');
  await Promise.all(
    kept.map(async ([service, start]) => starts.set(service, (await awaitRecovery(step, service, nodeId)) ?? start)),
  );
  return starts;
}

async function start(step: Step): Promise<Outcome> {
  const { move } = step;
  const starts = [...(await startAll(step, move.to))];
  const deployments = Object.fromEntries(
    starts.flatMap(([name, { deployment }]) => (deployment ? [[name, deployment]] : [])),
  );
  const timesMs = [];
  for (const [name, one] of starts) {
    const next = move.usesOldCopy ? `see \`claudecluster logs ${name}\`` : moveBackAdvice(name, move.from);
    if (one.kind !== 'healthy') return { kind: 'failed', why: one.why, next, deployments };
    timesMs.push(one.healthyAtMs);
  }
  if (move.pausedAt === undefined || timesMs.length === 0) return { kind: 'done', deployments };
  const pausedMs = Math.max(0, Math.round(Math.max(...timesMs) - Date.parse(move.pausedAt)));
  return { kind: 'done', deployments, pausedMs, ...(await countHeldRequests(step, step.definitions)) };
}

async function revert(step: Step): Promise<Outcome> {
  const { deps, move, epoch } = step;
  const source = await onlineNode(deps, move.from);
  for (const service of move.services) await deps.agents(source).call(service, 'unseal', { epoch, move: move.id });
  for (const [name, one] of await startAll(step, move.from))
    if (one.kind !== 'healthy')
      return {
        kind: 'failed',
        why: one.why,
        next: `see \`claudecluster logs ${name}\`, then run \`claudecluster start ${name}\``,
      };
  return { kind: 'done' };
}

export const steps: Record<(typeof runningPhases)[number], (step: Step) => Promise<Outcome>> = {
  copying: copy,
  stopping: stop,
  sealing: sealAndCopy,
  swapping: swap,
  starting: start,
  reverting: revert,
};
