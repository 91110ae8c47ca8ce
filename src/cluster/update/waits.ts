/**
 * What an update waits for, and for how long it has waited. Pure.
 *
 * A wait has a code for programs (`waitCode`) and a description for people (`describeWait`). Its timer is an entry in a
 * map of monotonic ms. The map belongs to one leader, and the next leader starts with an empty one.
 */
import { describeStep, nodeOf, type Step, type StepKind, type StepOutcome, type Waiting } from './record.ts';

/**
 * Every kind of wait, by code. `$1` to `$3` stand for values such as a node or a release.
 *
 * `what` is stored in the record and MUST NOT CHANGE: 0.1.0 and 0.4.0 compare it, and they write no code (P11).
 * `shown` replaces it in text for people.
 */
const waitTexts = {
  // A step that is in progress or is being retried. The first one ends in free text, so it is matched first.
  'step-rollback': { what: 'roll back $1: $2', shown: '$1 to start its rollback ($2)' },
  'step-stage': { what: 'stage $1 on $2 from $3', shown: '$2 to fetch $1 from $3' },
  'step-rehearse': { what: 'rehearse the way back on $1', shown: 'the rollback rehearsal on $1' },
  'step-move-raft-leader': {
    what: 'move the Raft leader from $1 to $2',
    shown: 'the Raft leader to move from $1 to $2',
  },
  'step-drain': { what: 'drain $1', shown: '$1 to start draining' },
  'step-activate': { what: 'activate $1 on $2', shown: '$2 to activate $1' },
  'step-trial': { what: '$1 is on trial', shown: 'the trial of $1 to be recorded' },
  'step-commit': { what: 'commit $1', shown: '$1 to commit' },
  'step-record-revert': { what: '$1 went there by itself', shown: 'the automatic rollback of $1 to be recorded' },
  'step-hand-over': { what: 'hand the leadership over to $1', shown: '$1 to take over as leader' },
  response: { what: 'an answer', shown: 'a response' },
  // A pause or a canary.
  operator: { what: 'an operator to resume' },
  // Staging.
  staging: { what: '$1 to be staged' },
  source: { what: 'a node that has $1' },
  // The gates before a node is taken out of service.
  reachable: { what: '$1 to answer', shown: '$1 to respond' },
  'other-trial': { what: '$1 to end its other trial', shown: '$1 to finish another trial' },
  'next-node-health': { what: '$1 to be healthy before its turn', shown: '$1 to be healthy before it is updated' },
  'updated-node-health': {
    what: '$1, updated before, to be healthy again',
    shown: '$1 (already updated) to be healthy again',
  },
  'raft-member': { what: 'the Raft member of $1' },
  'raft-leader': { what: 'a Raft leader' },
  quorum: { what: 'the quorum to be safe without $1' },
  'catch-up': { what: '$1 to catch up' },
  'next-leader': { what: 'a voter that can take over from $1' },
  // A node in flight.
  'host-hold': { what: '$1 to finish its change of $2' },
  drain: { what: '$1 to finish its tasks' },
  health: { what: '$1 to be healthy on $2' },
  stability: { what: '$1 to be stable on $2' },
  rollback: { what: '$1 to run its known-good release again' },
  // Only in deployments.
  'rotation-drain': { what: 'the load balancer to drain $1' },
  settle: { what: '$1 to settle in the load balancer' },
  rotation: { what: 'a host other than $1 to be in rotation' },
  job: { what: '$1 to end on $2' },
  // Any other wait, such as one of a newer build.
  unknown: { what: '$1' },
} as const satisfies Record<string, { what: string; shown?: string }>;

export type WaitCode = keyof typeof waitTexts;

/** What a wait is for, as this build writes it. */
export interface WaitReason {
  code: WaitCode;
  what: string;
}

/** What a wait is for, as read from a record, an event or a status of any build. */
export interface StoredWait {
  what: string;
  code?: string | undefined;
}

const placeholder = /\$(\d)/g;

const fill = (template: string, values: readonly string[]): string =>
  template.replace(placeholder, (_, position) => values[Number(position) - 1] ?? '');

/** Returns the values in a stored text, or null if it is not the text of `code`. */
function valuesIn(what: string, code: WaitCode): string[] | null {
  // Only lists of nodes and the reason for a rollback contain spaces, so a node named "drain" is not read as a step.
  const value = code === 'step-rollback' ? '(.*?)' : '((?:\\S+, )*\\S*)';
  return new RegExp(`^${waitTexts[code].what.replace(placeholder, value)}$`, 's').exec(what)?.slice(1) ?? null;
}

/** Returns the code and the stored text of a new wait. */
export function waitReason(code: WaitCode, ...values: string[]): WaitReason {
  return { code, what: fill(waitTexts[code].what, values) };
}

/** Returns the code and the stored text of the wait for a step to complete. */
export function stepWaitReason(step: Step): WaitReason {
  const nodes = 'nodes' in step ? step.nodes.map(({ nodeId }) => nodeId).join(', ') : '';
  switch (step.kind) {
    case 'stage':
      return waitReason('step-stage', step.release.slice(0, 12), nodes, step.from);
    case 'rehearse':
      return waitReason('step-rehearse', nodes);
    case 'moveRaftLeader':
      return waitReason('step-move-raft-leader', step.from, step.to);
    case 'drain':
      return waitReason('step-drain', step.nodeId);
    case 'activate':
      return waitReason('step-activate', step.release.slice(0, 12), step.nodeId);
    case 'trial':
      return waitReason('step-trial', step.nodeId);
    case 'commit':
      return waitReason(step.done === true ? 'step-record-revert' : 'step-commit', step.nodeId);
    case 'rollback':
      return waitReason('step-rollback', step.nodeId, step.failure.seen);
    case 'handOver':
      return waitReason('step-hand-over', step.to);
    default:
      // The other steps are never retried and never run concurrently.
      return waitReason('unknown', describeStep(step));
  }
}

/**
 * Returns the code of a wait. 0.1.0 and 0.4.0 write a wait without a code and may drop it when they pass one on, so a
 * missing code is derived from the stored text. They replace a wait as a whole, so a code never outlives its text.
 */
export function waitCode({ code, what }: StoredWait): WaitCode {
  if (code !== undefined && Object.hasOwn(waitTexts, code)) return code as WaitCode;
  return (Object.keys(waitTexts) as WaitCode[]).find((one) => valuesIn(what, one) !== null) ?? 'unknown';
}

/** Returns text for people that fits after "waiting for". An unknown wait is shown as it was stored. */
export function describeWait(waiting: StoredWait): string {
  const code = waitCode(waiting);
  const texts = waitTexts[code];
  if (!('shown' in texts)) return waiting.what;
  const values = valuesIn(waiting.what, code);
  return values === null ? waiting.what : fill(texts.shown, values);
}

/** Whether two waits have the same code and values. The stored text is fixed and identifies both. */
export const isSameWait = (one: Waiting, other: Waiting): boolean => one.what === other.what;

/** Steps that end a node's task. Its timers must not carry over to its next task (a revert). */
const taskEndingSteps: readonly StepKind[] = ['commit', 'rolledBack', 'failed'];
const movesLeader: readonly StepKind[] = ['moveRaftLeader', 'handOver'];

/** Waits for the result of a command. The result wakes the leader, so frequent polling is unnecessary. */
export const answerKeys: readonly string[] = ['answer', 'staging'];

/** Starts the timer of a wait, unless it is already running. */
export function noteAwait(since: Map<string, number>, key: string, nowMs: number): void {
  if (!since.has(key)) since.set(key, nowMs);
  // A drain that is repeated after a lost activation does not count as time to become healthy.
  if (key.startsWith('rotation-drain:')) since.delete(key.replace('rotation-drain:', 'health:'));
  if (!key.startsWith('host-hold:')) return;
  // The time that another disruption holds the host counts against no limit.
  const nodeId = key.slice('host-hold:'.length);
  for (const timer of ['first:drain', 'first:activate', 'health', 'held']) since.delete(`${timer}:${nodeId}`);
}

/**
 * Updates the timers after a step: `first:<kind>:<node>` and `last:<kind>:<node>`. A staging that will be retried also
 * records its source and attempt number. Any other staging clears its timers.
 */
export function noteStep(since: Map<string, number>, step: Step, outcome: StepOutcome, nowMs: number): void {
  // A command has completed, so the wait for the next one starts from zero.
  since.delete('answer');
  if (step.kind === 'stage') {
    const nodeId = nodeOf(step) ?? '';
    const staged = `${step.release}:${nodeId}`;
    if (outcome.kind !== 'retry') {
      drop(since, (key) => key.endsWith(`:${staged}`));
      return;
    }
    since.set(`try-${step.attempt}:${staged}`, nowMs);
    since.set(`from:${step.from}:${staged}`, nowMs);
    noteAwait(since, `first:stage:${staged}`, nowMs);
    since.set(`last:stage:${staged}`, nowMs);
    return;
  }
  const mark = `${step.kind}:${'to' in step ? step.to : (nodeOf(step) ?? '')}`;
  noteAwait(since, `first:${mark}`, nowMs);
  since.set(`last:${mark}`, nowMs);
  // The leader may have to move again later, and that move gets a full timeout of its own.
  if (!movesLeader.includes(step.kind)) {
    drop(since, (key) => movesLeader.some((kind) => key.includes(`:${kind}:`)));
  }
  const nodeId = nodeOf(step);
  // A process that replaces another one gets the full stabilization timeout.
  if (step.kind === 'trial') since.delete(`stable:${nodeId}`);
  if (nodeId !== null && taskEndingSteps.includes(step.kind) && outcome.kind === 'ok') {
    drop(since, (key) => key.endsWith(`:${nodeId}`));
  }
}

/** Returns `Observation.waits` at `nowMs`. A running timer is at least 1. */
export function waitsAt(since: ReadonlyMap<string, number>, nowMs: number): Record<string, number> {
  return Object.fromEntries([...since].map(([key, atMs]) => [key, Math.max(1, nowMs - atMs)]));
}

function drop(since: Map<string, number>, which: (key: string) => boolean): void {
  for (const key of [...since.keys()]) if (which(key)) since.delete(key);
}
