/** Plans which node is staged next, and from which source. Pure. */
import { busyNodes, findNode, isThere, waited } from './facts.ts';
import type { NodeObservation, Observation } from './observation.ts';
import type { NodeTask, UpdateRecord } from './record.ts';
import type { Step } from './step.ts';
import { waitFor } from './steps.ts';
import { waitReason } from './waits.ts';

/** Transfers that one node serves at a time. */
const servedAtOnce = 2;
/** Delay between two attempts to stage a node, ms. */
const tryAgainMs = 1_000;
/** Number of sources that are tried before staging a node fails. */
export const stageAttempts = 3;

/**
 * Chooses the next node to stage, and its source. Every node that has the release serves two others at a time, so N
 * nodes take about log2(N) rounds. A source that fails is replaced.
 * @param due tasks whose node does not have its release yet
 */
export function planStaging(observation: Observation, record: UpdateRecord, due: NodeTask[]): Step {
  const busy = busyNodes(observation);
  const transfers = (observation.underWay ?? []).filter((step) => step.kind === 'stage');
  const { stageConcurrency, gateTimeoutMs } = record.options;
  const full = stageConcurrency > 0 && transfers.length >= stageConcurrency;
  const free = full ? [] : due.filter((task) => !busy.has(task.nodeId));
  const served = new Map<string, number>();
  for (const { from } of transfers) served.set(from, (served.get(from) ?? 0) + 1);
  const holders = new Map<string, string[]>();
  for (const task of free) {
    const known = holders.get(task.to) ?? holdersOf(observation, record, task.to);
    holders.set(task.to, known);
    const step = stageFrom(observation, task, known, { served, patientMs: record.revertBegun ? 0 : gateTimeoutMs });
    if (step !== null) return step;
  }
  const [first] = free.length > 0 ? free : due;
  const release = first?.to ?? record.target.buildHash;
  if (transfers.length > 0 || free.some((task) => waited(observation, `last:stage:${task.to}:${task.nodeId}`) > 0)) {
    const seen = `${due.length} remaining, ${transfers.length} in progress`;
    return waitFor(observation, 'staging', null, waitReason('staging', release.slice(0, 12)), seen, 0);
  }
  // The previous leader died before any other node had the release. It may return soon (P5).
  const reason = waitReason('source', release.slice(0, 12));
  return waitFor(observation, 'source', null, reason, 'no responding node has it', gateTimeoutMs);
}

/** Returns the nodes that report an intact copy of the release or were staged by this update, the leader first. */
function holdersOf(observation: Observation, record: UpdateRecord, release: string): string[] {
  const staged = new Set(
    record.tasks.filter(({ to, phase }) => to === release && phase !== 'pending').map(({ nodeId }) => nodeId),
  );
  const has = (node: NodeObservation): boolean =>
    node.asked === false ? staged.has(node.nodeId) && isThere(node) : hasWhole(node, release);
  const found = observation.nodes.filter(has).map(({ nodeId }) => nodeId);
  const { self } = observation;
  return found.includes(self) ? [self, ...found.filter((nodeId) => nodeId !== self)] : found;
}

/** Whether the node reports the release as on disk and not damaged. */
function hasWhole({ health }: NodeObservation, release: string): boolean {
  return health?.staged.includes(release) === true && !health.damage?.some((one) => one.release === release);
}

interface Sources {
  /** Number of running transfers, by source. */
  served: Map<string, number>;
  /** How long to wait for a source or a response, ms. */
  patientMs: number;
}

/** Returns null if no source is available now. */
function stageFrom(
  observation: Observation,
  task: NodeTask,
  holders: string[],
  { served, patientMs }: Sources,
): Step | null {
  const { nodeId, address, to } = task;
  const mark = `${to}:${nodeId}`;
  const last = waited(observation, `last:stage:${mark}`);
  if (last > 0 && last < tryAgainMs) return null;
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
  if (attempt === 1 && node !== undefined && hasWhole(node, to)) return step(nodeId);
  const others = holders.filter((one) => one !== nodeId);
  if (others.length === 0) {
    const sourceless = waited(observation, 'source') < patientMs;
    return sourceless ? null : step(holders[0] ?? observation.self);
  }
  const fresh = others.filter((one) => waited(observation, `from:${one}:${mark}`) === 0);
  const able = (fresh.length > 0 ? fresh : others).filter((one) => (served.get(one) ?? 0) < servedAtOnce);
  const least = Math.min(...able.map((one) => served.get(one) ?? 0));
  const source = able.find((one) => (served.get(one) ?? 0) === least);
  return source === undefined ? null : step(source);
}
