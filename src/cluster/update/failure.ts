/** The failure of a node. */
import type { TaskPhase } from './states.ts';

/** The kinds of failure. The kind decides whether the release is quarantined (P10). */
export const failureKinds = [
  'fetch',
  'verify',
  'self-test',
  'rehearsal',
  'activate',
  'start',
  'health',
  'join',
  'stability',
  'quorum',
  'operator',
  'internal', // an internal error; the release is not to blame
  'unknown',
] as const;
export type FailureKind = (typeof failureKinds)[number];

export interface Failure {
  nodeId: string;
  kind: FailureKind;
  /** Phase in which it happened. */
  phase: TaskPhase;
  seen: string;
  wanted: string;
  next: string;
  /** Available details, such as the last lines of output, exit codes and deadlines. */
  evidence: string[];
}
