/** Repeats the step of a stored move until it has an outcome, and records that. */
import { withSignals } from '../../../base/signals.ts';
import { within } from '../../../base/within.ts';
import { generationOfEpoch } from '../../../cluster/complete-recovery.ts';
import type { NotificationDraft } from '../../../cluster/notifications/notification.ts';
import { asClusterError, type ClusterError, isTransient } from '../../../errors.ts';
import type { TaskProgress } from '../../../ports/snapshots.ts';
import { bestEffort } from '../../../rollout/attempt.ts';
import type { GatherDeps } from '../../1-gather/gather.ts';
import { amendDefinitions } from '../../5-record/amend-definition.ts';
import { readNodes } from '../../hosts.ts';
import { existing } from '../restore/gather.ts';
import type { RestoreDeps } from '../restore/restorer.ts';
import { heldMsMax } from './api.ts';
import { advance, type Moving, type Outcome, withMove } from './phases.ts';
import { isBeforeSwitch, isRunningPhase, type Move, moveCommand, runningMove } from './state.ts';
import { steps } from './steps.ts';

/** What the leader keeps in memory about a move, for one epoch. */
export interface Watch {
  moveId: string;
  epoch: number;
  progress?: TaskProgress | undefined;
  /** Ends the current attempt, because the record has changed. */
  interrupt?: () => void;
  /** This node leads in a later epoch, in which another watch continues the move. */
  isSuperseded?: true;
}

type RunningPhase = keyof typeof steps;
type Running = Move & { phase: RunningPhase };

/**
 * How long the leader repeats a phase whose attempts fail, ms. A host may reboot while the source serves, but requests
 * must not wait for that. After the switch, only the target may run the service, and after a revert only the source.
 */
const patienceMs: Record<RunningPhase, number> = {
  copying: 10 * 60_000,
  stopping: 10_000,
  sealing: 10_000,
  swapping: Number.POSITIVE_INFINITY,
  starting: 10 * 60_000,
  reverting: Number.POSITIVE_INFINITY,
};
/** A stop or a last pass that takes longer is reverted, while the proxy still holds the first requests, ms. */
const pauseMsMax = 2 * heldMsMax;
/** A refusal may come from a connection that broke during a pass. */
const refusalsMax = 3;
const retryMs = 1_000;

export interface Stall {
  error: ClusterError;
  /** Since the first attempt that failed, and how many of them were not transient. */
  forMs: number;
  refusals: number;
  /** The host that the phase needs has left the cluster. */
  isHostGone: boolean;
}

/** Returns null if the leader tries again. Pure. */
export function judgeStall(move: Running, { error, forMs, refusals, isHostGone }: Stall): Outcome | null {
  const { phase, services, from, to } = move;
  const service = services.at(-1) ?? '';
  const { message, detail } = error;
  const why = detail.seen && !message.includes(detail.seen) ? `${message}: ${detail.seen}` : message;
  if (isHostGone) {
    const next =
      isBeforeSwitch(move) || phase === 'reverting' ? '`claudecluster services`' : moveCommand(service, `--to ${from}`);
    return { kind: 'failed', why, next };
  }
  // If the move ended here, a deployment could start the service without its data, or leave it sealed.
  if (patienceMs[phase] === Number.POSITIVE_INFINITY) return null;
  if (refusals < refusalsMax && forMs < patienceMs[phase]) return null;
  const again = isBeforeSwitch(move)
    ? `run ${moveCommand(service, `--to ${to}`)} again`
    : `${service} starts when ${to} is back`;
  return { kind: 'failed', why, next: detail.next ?? again };
}

/** Continues until the move ends, or this node stops leading. Throws ClusterError if the next round should try again. */
export async function continueMove(
  deps: RestoreDeps,
  service: string,
  watch: Watch,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted && !watch.isSuperseded && deps.raft.isLeader()) {
    const interrupted = new AbortController();
    watch.interrupt = () => interrupted.abort();
    const move = runningMove(await existing(deps, service)) as Running | undefined;
    // The next move of the service has a watch of its own.
    if (move?.id !== watch.moveId) return;
    const outcome = await withSignals([signal, interrupted.signal], (both) => repeatPhase(deps, move, watch, both));
    watch.progress = undefined;
    if (outcome !== null) await recordOutcome(deps, move, watch.epoch, outcome);
  }
}

/** Returns null if it was interrupted. Throws ClusterError 'stale-epoch'. */
async function repeatPhase(
  deps: RestoreDeps,
  move: Running,
  watch: Watch,
  signal: AbortSignal,
): Promise<Outcome | null> {
  const { clock } = deps;
  let sinceMs: number | undefined;
  let refusals = 0;
  while (!signal.aborted && deps.raft.isLeader()) {
    try {
      return await attemptPhase(deps, move, watch, signal);
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (error.code === 'stale-epoch') throw thrown;
      if (signal.aborted) break;
      // A hot pass that has copied something has not stalled.
      const hasCopied = move.phase === 'copying' && (watch.progress?.bytes ?? 0) > 0;
      if (sinceMs === undefined || hasCopied) sinceMs = clock.nowMs();
      if (!isTransient(error.code) && error.code !== 'update-running') refusals += 1;
      watch.progress = { step: `waiting: ${error.message}` };
      const isHostGone = error.code === 'not-found' && (await isNeededHostGone(deps, move));
      const outcome = judgeStall(move, { error, forMs: clock.nowMs() - sinceMs, refusals, isHostGone });
      if (outcome !== null) return outcome;
    }
    await clock.sleep(retryMs, signal);
  }
  return null;
}

async function isNeededHostGone(deps: GatherDeps, move: Move): Promise<boolean> {
  const { phase, from, to, usesOldCopy } = move;
  const needed = phase === 'reverting' ? [from] : isBeforeSwitch(move) && !usesOldCopy ? [from, to] : [to];
  const nodes = await readNodes(deps);
  return needed.some((nodeId) => !nodes.some((node) => node.nodeId === nodeId));
}

/** Throws ClusterError. */
async function attemptPhase(
  deps: RestoreDeps,
  move: Running,
  watch: Watch,
  signal: AbortSignal,
): Promise<Outcome | null> {
  const { epoch } = watch;
  const { id, phase, services, to, acceptDowntime, stopped } = move;
  const definitions = await Promise.all(services.map((name) => existing(deps, name)));
  // The write of an abort may have succeeded although its response was lost.
  if (definitions.some((one) => one.move?.latest.id !== id || one.move.latest.phase !== phase)) return null;
  // The move may have ended long ago. A swap is due all the same, because the definition names the target.
  if (move.generation !== generationOfEpoch(epoch) && phase !== 'swapping') return { kind: 'recovered' };
  const onProgress = (progress: TaskProgress): void => void Object.assign(watch, { progress });
  const run = (until: AbortSignal): Promise<Outcome> =>
    steps[phase]({ deps, move, epoch, signal: until, definitions, onProgress });
  const isBounded =
    (phase === 'stopping' || phase === 'sealing') && !acceptDowntime && stopped.length < services.length;
  if (!isBounded) return run(signal);

  const late = new AbortController();
  const running = withSignals([signal, late.signal], run);
  const outcome = await within(deps.clock, pauseMsMax, running);
  if (outcome !== null) return outcome;
  // The revert must not begin while this step may still stop something.
  late.abort();
  await running.catch(() => {});
  const why = `${phase === 'stopping' ? 'the stop' : 'the last pass'} took over ${pauseMsMax / 1000}s`;
  return { kind: 'failed', why, next: `run ${moveCommand(services.at(-1) ?? '', `--to ${to} --accept-downtime`)}` };
}

/** It does nothing if that phase has an outcome already. Throws like `amendDefinitions`. */
export async function recordOutcome(deps: GatherDeps, seen: Move, epoch: number, outcome: Outcome): Promise<void> {
  const { id, services } = seen;
  const at = deps.clock.wallIso();
  const next = advance(seen, outcome, at);
  await amendDefinitions(deps, services, epoch, (stored) => {
    const isAsSeen = stored.every(({ move }) => move?.latest.id === id && move.latest.phase === seen.phase);
    if (!isAsSeen) return null;
    const notification = notificationOf(next);
    return {
      definitions: stored.map((one) => withMove(one as Moving, next, at)),
      ...(notification && { notification }),
    };
  });
  const { phase, from, to, why } = next;
  deps.logger.info({ services, moveId: id, from, to, epoch, phase, why }, 'move has advanced');
  // Requests must not wait for the leader's next round. Its loop repeats a delivery that fails here.
  if (!isRunningPhase(phase))
    for (const service of services) await bestEffort(() => deps.sites.deliver(service, epoch));
}

/** The client may be gone, so every end is reported. */
function notificationOf({ id, services, from, to, by, phase, why, next }: Move): NotificationDraft | undefined {
  if (isRunningPhase(phase)) return undefined;
  const subject = services.at(-1) ?? '';
  const data = { service: subject, services: services.join(), moveId: id, from, to, by, phase };
  const names = services.join(', ');
  if (phase === 'moved')
    return { type: 'service.moved', subject, text: `${by} moved ${names} from ${from} to ${to}`, data };
  const text = `the move of ${names} from ${from} to ${to} did not finish: ${why}. Next: ${next}`;
  return { type: 'service.move-failed', subject, text, data };
}
