/** Brings a release to the hosts: which host fetches it next, from where, and what follows from a failure. */

import { asClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import { failureFrom } from './attempt.ts';
import { busyNodes, findNode, type HostObservation, type RolloutObservation, waited } from './observation.ts';
import { isStep, type Rollout, type Step, type StepOutcome, type Task } from './record.ts';
import { commonWaits, waitFor } from './waits.ts';

const { waitReason } = commonWaits;

/** What a strategy knows about the copies of releases. */
export interface Copies<H extends HostObservation> {
  /** Whether a host that was polled reports the release as on its disk and intact. */
  hasCopy(node: H, release: string): boolean;
  /** A release whose running transfers delay no other. */
  abandoned?: string | undefined;
}

type StagingObservation<H> = Omit<RolloutObservation, 'nodes'> & { nodes: H[] };

/** Transfers that one node serves at a time. */
export const servedAtOnce = 2;
/** Delay between two attempts to stage a node, ms. */
const tryAgainMs = 1_000;
/** Number of attempts before staging a node fails. Each attempt uses another source if there is one. */
const stageAttempts = 3;

/**
 * Chooses the next node to stage, and its source. Every node that has the release serves two others at a time, so N
 * nodes take about log2(N) rounds. A source that fails is replaced.
 * @param due tasks whose node does not have its release yet
 */
export function planStaging<H extends HostObservation>(
  copies: Copies<H>,
  observation: StagingObservation<H>,
  record: Rollout,
  due: Task[],
): Step {
  const busy = busyNodes(observation);
  const transfers = (observation.underWay ?? [])
    .filter((step) => isStep(step, 'stage'))
    .filter(({ release }) => release !== copies.abandoned);
  const { stageConcurrency, gateTimeoutMs } = record.options;
  const full = stageConcurrency > 0 && transfers.length >= stageConcurrency;
  const free = full ? [] : due.filter((task) => !busy.has(task.nodeId));
  const served = new Map<string, number>();
  for (const { from } of transfers) served.set(from, (served.get(from) ?? 0) + 1);
  const holders = new Map<string, string[]>();
  for (const task of free) {
    const known = holders.getOrInsertComputed(task.to, () => holdersOf(copies, observation, record, task.to));
    const step = stageFrom(copies, observation, task, known, {
      served,
      patientMs: record.revertBegun ? 0 : gateTimeoutMs,
    });
    if (step !== null) return step;
  }
  const [first] = free.length > 0 ? free : due;
  const release = first?.to ?? record.target.buildHash;
  if (transfers.length > 0 || free.some((task) => hasJustFailed(observation, task))) {
    const seen = `${due.length} remaining, ${transfers.length} in progress`;
    return waitFor(observation, 'staging', null, waitReason('staging', release.slice(0, 12)), seen, 0);
  }
  // The previous leader died before any other node had the release. It may return soon (P5).
  const reason = waitReason('source', release.slice(0, 12));
  return waitFor(observation, 'source', null, reason, 'no responding node has it', gateTimeoutMs);
}

function hasJustFailed(observation: RolloutObservation, { to, nodeId }: Task): boolean {
  const last = waited(observation, `last:stage:${to}:${nodeId}`);
  return last > 0 && last < tryAgainMs;
}

/** Returns the nodes that report an intact copy of the release or were staged by this rollout, the leader first. */
function holdersOf<H extends HostObservation>(
  { hasCopy }: Copies<H>,
  observation: StagingObservation<H>,
  record: Rollout,
  release: string,
): string[] {
  const staged = new Set(
    record.tasks.filter(({ to, phase }) => to === release && phase !== 'pending').map(({ nodeId }) => nodeId),
  );
  const has = (node: H): boolean =>
    node.asked === false ? staged.has(node.nodeId) && node.status !== 'offline' : hasCopy(node, release);
  const found = observation.nodes.filter(has).map(({ nodeId }) => nodeId);
  const { self } = observation;
  return found.includes(self) ? [self, ...found.filter((nodeId) => nodeId !== self)] : found;
}

interface Sources {
  /** Number of running transfers, by source. */
  served: Map<string, number>;
  /** How long to wait for a source or a response, ms. */
  patientMs: number;
}

/** Returns null if no source is available now. */
function stageFrom<H extends HostObservation>(
  { hasCopy }: Copies<H>,
  observation: StagingObservation<H>,
  task: Task,
  holders: string[],
  { served, patientMs }: Sources,
): Step | null {
  const { nodeId, address, to } = task;
  const mark = `${to}:${nodeId}`;
  if (hasJustFailed(observation, task)) return null;
  let attempt = 1;
  while (waited(observation, `try-${attempt}:${mark}`) > 0) attempt += 1;
  const patient = waited(observation, `first:stage:${mark}`) < patientMs;
  const step = (from: string): Step => ({
    kind: 'stage',
    nodes: [{ nodeId, address }],
    release: to,
    from,
    attempt,
    patient,
  });
  // A release that is already on the node is only verified. It needs a source only if it turns out to be damaged.
  const node = findNode(observation, nodeId);
  if (attempt === 1 && node !== undefined && hasCopy(node, to)) return step(nodeId);
  const others = holders.filter((one) => one !== nodeId);
  if (others.length === 0) {
    const waitsForSource = waited(observation, 'source') < patientMs;
    return waitsForSource ? null : step(holders[0] ?? observation.self);
  }
  const fresh = others.filter((one) => waited(observation, `from:${one}:${mark}`) === 0);
  const usableSources = (fresh.length > 0 ? fresh : others).filter((one) => (served.get(one) ?? 0) < servedAtOnce);
  const least = Math.min(...usableSources.map((one) => served.get(one) ?? 0));
  const source = usableSources.find((one) => (served.get(one) ?? 0) === least);
  return source === undefined ? null : step(source);
}

/** Runs `fetch`, which returns the bytes that it transferred. `advice` is as for `failureFrom`. Never throws. */
export async function outcomeOfStaging(
  step: Extract<Step, { kind: 'stage' }>,
  deps: { clock: Clock },
  fetch: () => Promise<number>,
  advice: string,
): Promise<StepOutcome> {
  const nodeId = step.nodes[0]?.nodeId ?? '';
  const startMs = deps.clock.nowMs();
  try {
    const bytesTransferred = await fetch();
    const ms = deps.clock.nowMs() - startMs;
    return { kind: 'staged', ms, results: [{ nodeId, ms, bytesTransferred, failure: null }] };
  } catch (thrown) {
    const error = asClusterError(thrown);
    const ms = deps.clock.nowMs() - startMs;
    const failure = failureFrom(nodeId, 'pending', error, 'fetch', advice);
    // A node that does not respond may be restarting, so it gets the gate timeout.
    const again = step.attempt < stageAttempts || (error.code === 'unavailable' && step.patient);
    // If the node's own copy is damaged, it can fetch the release from another node (P7).
    const isDamaged = failure.kind === 'verify' && step.from === nodeId;
    if ((failure.kind === 'fetch' || isDamaged) && again) return { kind: 'retry', ms, seen: failure.seen };
    return { kind: 'staged', ms, results: [{ nodeId, ms, bytesTransferred: 0, failure }] };
  }
}
