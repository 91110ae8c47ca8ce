/** What a rollout waits for. A wait has a code for programs and a description for people. Pure. */

import { type RolloutObservation, waited } from './observation.ts';
import { describeStep, type NameRelease, type Step, shortHash, type Wait } from './record.ts';

/**
 * Kinds of wait, by code. `$1` to `$3` stand for values such as a node or a release.
 *
 * `what` is stored in the record and MUST NOT CHANGE: 0.9.0 reads it, and records before 0.6.0 have no values (P11).
 * `shown` replaces it in text for people. `release` is the number of the value that is the short hash of a release.
 */
export type WaitTexts<Code extends string> = Record<Code, { what: string; shown?: string; release?: number }>;

const commonTexts = {
  // A step that is in progress or is being retried. The first one ends in free text, so it is matched first.
  'step-rollback': { what: 'roll back $1: $2', shown: '$1 to start its rollback ($2)' },
  'step-stage': { what: 'stage $1 on $2 from $3', shown: '$2 to fetch $1 from $3', release: 1 },
  'step-drain': { what: 'drain $1', shown: '$1 to start draining' },
  'step-activate': { what: 'activate $1 on $2', shown: '$2 to activate $1', release: 1 },
  'step-trial': { what: '$1 is on trial', shown: 'the trial of $1 to be recorded' },
  'step-commit': { what: 'commit $1', shown: '$1 to commit' },
  'step-record-revert': { what: '$1 went there by itself', shown: 'the automatic rollback of $1 to be recorded' },
  response: { what: 'an answer', shown: 'a response' },
  // A pause or a canary.
  operator: { what: 'an operator to resume' },
  // Staging.
  staging: { what: '$1 to be staged', release: 1 },
  source: { what: 'a node that has $1', release: 1 },
  // The gates before a node is taken out of service.
  reachable: { what: '$1 to answer', shown: '$1 to respond' },
  'updated-node-health': {
    what: '$1, updated before, to be healthy again',
    shown: '$1 (already updated) to be healthy again',
  },
  // A node in flight.
  'host-hold': { what: '$1 to finish its change of $2' },
  health: { what: '$1 to be healthy on $2', release: 2 },
  stability: { what: '$1 to be stable on $2', release: 2 },
  rollback: { what: '$1 to run its known-good release again' },
};

/** What a wait is for, as this build writes it. */
export interface WaitReason {
  code: string;
  values: string[];
  what: string;
}

/** What a wait is for, as read from a record, an event or a status of any build. */
export interface StoredWait {
  what: string;
  code?: string | undefined;
  values?: string[] | undefined;
}

const placeholder = /\$(\d)/g;

const fill = (template: string, values: readonly string[]): string =>
  template.replace(placeholder, (_, position) => values[Number(position) - 1] ?? '');

/**
 * Reads a record of a release up to 0.5.0, which stores the values of a wait only in its text. Returns null if `what` is
 * not a text of this kind.
 */
function parseReleasedWait(what: string, code: string, template: string): string[] | null {
  // Only lists of nodes and the reason for a rollback contain spaces, so a node named "drain" is not read as a step.
  const value = code === 'step-rollback' ? '(.*?)' : '((?:\\S+, )*\\S*)';
  return new RegExp(`^${template.replace(placeholder, value)}$`, 's').exec(what)?.slice(1) ?? null;
}

export interface Waits<Code extends string> {
  /** Returns the code, the values and the stored text of a new wait. */
  waitReason(code: Code, ...values: string[]): WaitReason;
  /** Returns the code of a wait. Records of 0.1.0 and 0.4.0 have none, so it is then derived from the stored text. */
  waitCode(waiting: StoredWait): Code;
  /** Returns text for people that fits after "waiting for". An unknown wait is shown as it was stored. */
  describeWait(waiting: StoredWait, nameRelease?: NameRelease): string;
}

/** Adds a strategy's kinds of wait to those of every rollout. 'unknown' is any other, such as one of a newer build. */
export function createWaits<Own extends string>(
  own: WaitTexts<Own>,
): Waits<Own | keyof typeof commonTexts | 'unknown'> {
  type Code = Own | keyof typeof commonTexts | 'unknown';
  const texts = { ...commonTexts, ...own, unknown: { what: '$1' } } as WaitTexts<Code>;
  const codes = Object.keys(texts) as Code[];
  const waitCode = ({ code, what }: StoredWait): Code => {
    if (code !== undefined) return Object.hasOwn(texts, code) ? (code as Code) : 'unknown';
    return codes.find((one) => parseReleasedWait(what, one, texts[one].what) !== null) ?? 'unknown';
  };
  return {
    waitReason: (code, ...values) => ({ code, values, what: fill(texts[code].what, values) }),
    waitCode,
    describeWait(waiting, nameRelease = shortHash) {
      const code = waitCode(waiting);
      if (code === 'unknown') return waiting.what;
      const { what, shown = what, release } = texts[code];
      const values = waiting.values ?? parseReleasedWait(waiting.what, code, what);
      const named = values?.map((value, index) => (index + 1 === release ? nameRelease(value) : value));
      return named === undefined ? waiting.what : fill(shown, named);
    },
  };
}

export const commonWaits = createWaits({});
const { waitReason } = commonWaits;

/** Returns the code and the stored text of the wait for a step to complete. */
export function stepWaitReason(step: Step): WaitReason {
  switch (step.kind) {
    case 'stage':
      return waitReason(
        'step-stage',
        step.release.slice(0, 12),
        step.nodes.map(({ nodeId }) => nodeId).join(', '),
        step.from,
      );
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
    default:
      // The other steps are never retried and never run concurrently.
      return waitReason('unknown', describeStep(step));
  }
}

/** Returns a wait with its reason, the current state and its time limit (0: no limit). */
export function waitFor(
  observation: RolloutObservation,
  key: string,
  nodeId: string | null,
  { code, values, what }: WaitReason,
  seen: string,
  atMostMs: number,
): Wait {
  const waitedMs = waited(observation, key);
  return { kind: 'await', key, waiting: { nodeId, code, values, what, seen, waitedMs, atMostMs } };
}

/** Waits for another disruption of the host. That one has its own deadlines, so this wait has no limit. */
export function waitForHost(
  observation: RolloutObservation,
  { nodeId }: { nodeId: string },
  heldBy: { service: string; updateId: string },
): Wait {
  const reason = waitReason('host-hold', nodeId, heldBy.service);
  return waitFor(observation, `host-hold:${nodeId}`, nodeId, reason, `held by ${heldBy.updateId || heldBy.service}`, 0);
}
