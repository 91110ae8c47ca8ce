/**
 * The one error that crosses boundaries: a closed set of codes, and enough for an operator to act (P8).
 * Callers match `code`, never the message.
 */

export const errorCodes = [
  'usage', // an invalid flag, hash or name
  'config', // a configuration file that cannot be used
  'not-leader', // only the leader can do this; `leader` names it, where it is known
  'no-leader', // there is no leader at this moment
  'unavailable', // a peer or the store did not respond; a retry may succeed
  'denied', // the caller's certificate lacks the role
  'stale-epoch', // a command of a former leader (P6)
  'conflict', // another writer changed it first (compare-and-swap lost)
  'update-running', // another update is under way
  'refused', // preflight refused the update
  'quorum-unsafe', // stopping this voter would cost the quorum (P1)
  'draining', // the node takes no new task
  'not-found',
  'release-invalid', // not a release: wrong layout, invalid version.json, or a forbidden entry
  'verify-failed', // the tree's hash does not match its name (P7)
  'self-test-failed', // the build's own self-test failed
  'transfer-failed', // rsync or its channel failed; the release is not at fault
  'disk', // full, read-only or failing disk
  'quarantined', // the build was rolled back before (P10)
  'trial-busy', // the node is on trial for another update or release
  'service-manager', // the restart request failed
  'operator-needed', // automatic recovery is not possible
  'internal',
] as const;
export type ErrorCode = (typeof errorCodes)[number];

/**
 * Whether and when an operation that failed with a code can be retried. Only `errorMeanings` decides this.
 * - `passing`: transient. A peer did not respond or the leader is changing, so a retry may succeed soon.
 * - `held-up`: an external problem blocks the operation until an operator repairs it. It decides nothing.
 * - `superseded`: another leader has taken over, and this one must stop (P6).
 * - `operator`: automatic recovery is not possible, and the error says what to do.
 * - `answer`: a definite refusal that the caller handles. Where it is not expected, it is an internal error.
 * - `fault`: an internal error.
 */
export type ErrorMeaning = 'passing' | 'held-up' | 'superseded' | 'operator' | 'answer' | 'fault';

/** Exhaustive by type: a new code without a meaning does not compile. */
export const errorMeanings: Record<ErrorCode, ErrorMeaning> = {
  unavailable: 'passing',
  'no-leader': 'passing',
  'not-leader': 'passing',
  disk: 'held-up',
  denied: 'held-up',
  'stale-epoch': 'superseded',
  'operator-needed': 'operator',
  usage: 'answer',
  config: 'answer',
  conflict: 'answer',
  'update-running': 'answer',
  refused: 'answer',
  'quorum-unsafe': 'answer',
  draining: 'answer',
  'not-found': 'answer',
  'release-invalid': 'answer',
  'verify-failed': 'answer',
  'self-test-failed': 'answer',
  'transfer-failed': 'answer',
  quarantined: 'answer',
  'trial-busy': 'answer',
  'service-manager': 'answer',
  internal: 'fault',
};

/** True if the error is transient, so that a retry may succeed soon. */
export function isTransient(code: ErrorCode): boolean {
  return errorMeanings[code] === 'passing';
}

/** What an operator reads: which node, what was seen, what was wanted, what to do next (P8). */
export interface ErrorDetail {
  nodeId?: string;
  seen?: string;
  wanted?: string;
  next?: string;
  /** Output lines of the release itself. They are untrusted data, kept separate from our own messages. */
  evidence?: string[];
  /** gRPC addresses of nodes that can answer if this one cannot. */
  voters?: string[];
  /** The nodeIds of those nodes, if known. The client accepts no other node at these addresses. */
  voterIds?: string[];
  /** A voter's store does not respond. It has the voters that do not respond either, if the quorum is lost. */
  silentVoters?: string[];
  /** The leader and its gRPC address, for a request that only the leader can handle. */
  leader?: { nodeId: string; address: string };
  /** The refusing node's generation of the cluster (cluster/members/generation.ts), for a caller that has since been removed. */
  founding?: string;
  /** The user must choose a snapshot of this service. Only the client knows the command that lists them. */
  snapshotsOf?: string;
}

/** Whether a running voter has reported that its store does not respond. */
export const isStoreOutage = ({ detail }: { detail: ErrorDetail }): boolean => detail.silentVoters !== undefined;

export class ClusterError extends Error {
  readonly code: ErrorCode;
  readonly detail: ErrorDetail;

  constructor(code: ErrorCode, message: string, detail: ErrorDetail = {}, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = 'ClusterError';
    this.code = code;
    this.detail = detail;
  }

  /** JSON for `--json` and for node commands: `{code, message, …ErrorDetail}`. */
  toJSON(): { code: ErrorCode; message: string } & ErrorDetail {
    return { code: this.code, message: this.message, ...this.detail };
  }
}

/** Converts any thrown value to a ClusterError. Other values get `code` and become the cause. */
export function asClusterError(thrown: unknown, code: ErrorCode = 'internal'): ClusterError {
  if (thrown instanceof ClusterError) return thrown;
  const message = thrown instanceof Error ? thrown.message : String(thrown);
  return new ClusterError(code, message, {}, thrown);
}
