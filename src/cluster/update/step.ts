/** Steps are plain data, so they can be stored, printed, compared and replayed. */

import type { Failure } from './failure.ts';
import type { Outcome } from './states.ts';

/** The next thing to do. `execute.ts` has one executor for each kind, and the compiler checks that. */
export type Step =
  /**
   * `nodes` has one entry, because nodes are staged concurrently; 0.1.0 listed several. `attempt` is 1 for the first
   * source. With `patient`, the leader keeps retrying a node that does not respond.
   */
  | {
      kind: 'stage';
      nodes: { nodeId: string; address: string }[];
      release: string;
      from: string;
      attempt: number;
      patient: boolean;
    }
  | { kind: 'rehearse'; nodes: { nodeId: string; address: string }[]; release: string }
  | { kind: 'canaryPassed' }
  | { kind: 'moveRaftLeader'; from: string; to: string }
  | { kind: 'drain'; nodeId: string; address: string }
  | { kind: 'activate'; nodeId: string; address: string; release: string }
  | { kind: 'trial'; nodeId: string; incarnation: string }
  /** With `done`, the node already runs the wanted release and has no trial, so only the record is written. */
  | { kind: 'commit'; nodeId: string; address: string; done?: true }
  | { kind: 'rollback'; nodeId: string; address: string; failure: Failure }
  | { kind: 'rolledBack'; nodeId: string; failure: Failure }
  | { kind: 'failed'; nodeId: string; failure: Failure }
  | { kind: 'handOver'; to: string }
  | { kind: 'revert' }
  | { kind: 'finish'; outcome: Outcome; operatorMust: string | null }
  | { kind: 'await'; key: string; waiting: Waiting };

export type StepKind = Step['kind'];

export interface Waiting {
  nodeId: string | null;
  /** The kind of wait. 0.1.0 and 0.4.0 do not write it, so read it with `waitCode`. */
  code?: string;
  /** A fixed text that released builds compare, such as "n2 to be healthy on 1f3c…". Show `describeWait` instead. */
  what: string;
  /** The current state, as text for people. */
  seen: string;
  waitedMs: number;
  atMostMs: number;
}

/** The result of an executor. `retry` decides nothing: the error may be transient, so the leader observes again. */
export type StepOutcome =
  | { kind: 'ok'; ms: number }
  | { kind: 'retry'; ms: number; seen: string }
  | { kind: 'refused'; ms: number; failure: Failure }
  | { kind: 'staged'; ms: number; results: StageResult[] };

export interface StageResult {
  nodeId: string;
  ms: number;
  bytesTransferred: number;
  failure: Failure | null;
}
