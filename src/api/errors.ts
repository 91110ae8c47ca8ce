/** ClusterError ⇄ gRPC status. The whole error travels in a trailer, so that the caller gets all its details. */
import { Metadata, type StatusObject, status } from '@grpc/grpc-js';
import { z } from 'zod';
import { addressPattern } from '../base/address.ts';
import { isBrokenConnectionMessage } from '../base/broken-connection.ts';
import { asClusterError, ClusterError, type ErrorCode, type ErrorDetail, errorCodes } from '../errors.ts';

/** Trailer with the error as JSON; the suffix makes it binary-safe. */
export const errorTrailer = 'claudecluster-error-bin';

/** Trailers must fit into HTTP/2's header limit (often 16 KiB), so longer texts are truncated. */
const maxMessageBytes = 6 * 1024;
const maxDetailBytes = 1024;
const maxPlainMessageBytes = 1024;
const maxVoters = 16;
/** Lines of a build's own output to keep. The last ones are the most useful. */
const maxEvidence = 10;
const leaderSchema = z.object({ nodeId: z.string().min(1), address: z.string().regex(addressPattern) });

const grpcCodes: Record<ErrorCode, status> = {
  usage: status.INVALID_ARGUMENT,
  config: status.FAILED_PRECONDITION,
  'not-leader': status.FAILED_PRECONDITION,
  'no-leader': status.UNAVAILABLE,
  unavailable: status.UNAVAILABLE,
  denied: status.PERMISSION_DENIED,
  'stale-epoch': status.FAILED_PRECONDITION,
  conflict: status.ABORTED,
  'update-running': status.FAILED_PRECONDITION,
  refused: status.FAILED_PRECONDITION,
  'quorum-unsafe': status.FAILED_PRECONDITION,
  draining: status.FAILED_PRECONDITION,
  'not-found': status.NOT_FOUND,
  'release-invalid': status.FAILED_PRECONDITION,
  'verify-failed': status.DATA_LOSS,
  'self-test-failed': status.FAILED_PRECONDITION,
  'transfer-failed': status.ABORTED,
  disk: status.RESOURCE_EXHAUSTED,
  quarantined: status.FAILED_PRECONDITION,
  'trial-busy': status.FAILED_PRECONDITION,
  'service-manager': status.INTERNAL,
  'operator-needed': status.FAILED_PRECONDITION,
  internal: status.INTERNAL,
};

/** What a status means when it came without our trailer: from grpc-js itself, a proxy, or another program. */
const clusterCodes: Partial<Record<status, ErrorCode>> = {
  [status.CANCELLED]: 'unavailable',
  [status.UNAVAILABLE]: 'unavailable',
  [status.DEADLINE_EXCEEDED]: 'unavailable',
  [status.INVALID_ARGUMENT]: 'usage',
  [status.OUT_OF_RANGE]: 'usage',
  [status.PERMISSION_DENIED]: 'denied',
  [status.UNAUTHENTICATED]: 'denied',
  [status.NOT_FOUND]: 'not-found',
  [status.ABORTED]: 'conflict',
};

/** Status fields as grpc-js hands them to a caller. */
interface StatusLike {
  code: number;
  details: string;
  metadata?: Metadata | undefined;
}

/** Truncates to `bytes` of well-formed UTF-8 and marks the cut. A lone surrogate would make grpc-js throw. */
function clip(text: string, bytes: number): string {
  const encoded = Buffer.from(text, 'utf8');
  if (encoded.length <= bytes) return encoded.toString('utf8');
  return `${encoded
    .subarray(0, bytes)
    .toString('utf8')
    .replace(/\uFFFD+$/, '')}…`;
}

function clipDetail(detail: ErrorDetail): ErrorDetail {
  const kept = Object.entries(detail).filter((entry): entry is [string, string] => typeof entry[1] === 'string');
  const few = (list: string[]): string[] => list.slice(0, maxVoters).map((one) => clip(one, 256));
  const { voters, voterIds, silentVoters, leader, evidence } = detail;
  return {
    ...Object.fromEntries(kept.map(([name, text]) => [name, clip(text, maxDetailBytes)])),
    ...(voters === undefined ? {} : { voters: few(voters) }),
    ...(voterIds === undefined ? {} : { voterIds: few(voterIds) }),
    ...(silentVoters === undefined ? {} : { silentVoters: few(silentVoters) }),
    ...(leader === undefined ? {} : { leader }),
    ...(evidence === undefined ? {} : { evidence: evidence.slice(-maxEvidence).map((line) => clip(line, 256)) }),
  };
}

/** Converts any thrown value to a gRPC status. Omits the cause, which may reveal internal details. */
export function toStatus(thrown: unknown): StatusObject {
  const error = asClusterError(thrown);
  const metadata = new Metadata();
  const json = JSON.stringify({
    code: error.code,
    message: clip(error.message, maxMessageBytes),
    ...clipDetail(error.detail),
  });
  metadata.set(errorTrailer, Buffer.from(json, 'utf8'));
  return { code: grpcCodes[error.code], details: clip(error.message, maxPlainMessageBytes), metadata };
}

function trailerOf(metadata: Metadata | undefined): ClusterError | null {
  const raw = metadata?.get(errorTrailer)[0];
  if (!Buffer.isBuffer(raw)) return null;
  try {
    const value: unknown = JSON.parse(raw.toString('utf8'));
    if (typeof value !== 'object' || value === null) return null;
    const fields = value as Record<string, unknown>;
    const code = errorCodes.find((known) => known === fields.code);
    if (typeof fields.message !== 'string') return null;
    const detail: ErrorDetail = {};
    for (const name of ['nodeId', 'seen', 'wanted', 'next', 'founding', 'snapshotsOf'] as const) {
      const text = fields[name];
      if (typeof text === 'string') detail[name] = text;
    }
    for (const name of ['voters', 'voterIds', 'silentVoters', 'evidence'] as const) {
      const list = fields[name];
      if (Array.isArray(list)) detail[name] = list.filter((one) => typeof one === 'string').slice(0, maxVoters);
    }
    const leader = leaderSchema.safeParse(fields.leader);
    if (leader.success) detail.leader = leader.data;
    // A newer peer may send an unknown code. Its message still reaches the operator.
    return new ClusterError(code ?? 'internal', fields.message, detail);
  } catch {
    return null;
  }
}

function codeWithoutTrailer(like: StatusLike): ErrorCode {
  const known = clusterCodes[like.code as status];
  if (known !== undefined) return known;
  const transport = like.code === status.INTERNAL || like.code === status.UNKNOWN;
  return transport && isBrokenConnectionMessage(like.details) ? 'unavailable' : 'internal';
}

/**
 * Converts a call's failure to a ClusterError.
 * @param like the ServiceError or status of grpc-js; anything else becomes 'internal'
 * @param peer host:port that was called, for the message
 */
export function fromStatus(like: unknown, peer: string): ClusterError {
  if (like instanceof ClusterError) return like;
  if (!isStatusLike(like)) return asClusterError(like);
  const carried = trailerOf(like.metadata);
  if (carried !== null) return carried;
  if (like.code === status.UNIMPLEMENTED) {
    const next = 'upgrade the cluster with `claudecluster setup` or `claudecluster update`, then try again';
    return new ClusterError(
      'refused',
      `${peer} runs a release of claudecluster that lacks this feature`,
      { next },
      like,
    );
  }
  const code = codeWithoutTrailer(like);
  const name = status[like.code] ?? String(like.code);
  const detail: ErrorDetail = { seen: `${name}: ${like.details}` };
  if (code === 'denied') detail.next = 'use a certificate of this cluster with a role that permits this';
  return new ClusterError(code, `${peer}: ${describeStatus(like, name)}`, detail, like);
}

const isRefused = ({ code, details }: StatusLike): boolean =>
  code === status.UNAVAILABLE && details.includes('ECONNREFUSED');

/** Checks whether the call failed because nothing listens on the node's port. */
export const isConnectionRefused = ({ cause }: ClusterError): boolean => isStatusLike(cause) && isRefused(cause);

/** Summarises the failure for an operator. The library's original text goes into `seen`. */
function describeStatus(like: StatusLike, name: string): string {
  if (like.code === status.DEADLINE_EXCEEDED) return 'did not answer in time';
  if (isRefused(like)) return 'refuses connections';
  if (like.code === status.UNAVAILABLE && /ECONNRESET|socket hang up/.test(like.details))
    return 'dropped the connection';
  return `the call failed (${name}: ${clip(like.details, 300)})`;
}

/** Checks whether the call failed because the node's build does not implement it. */
export const isUnknownCall = ({ cause }: ClusterError): boolean =>
  isStatusLike(cause) && cause.code === status.UNIMPLEMENTED;

function isStatusLike(value: unknown): value is StatusLike {
  return (
    typeof value === 'object' &&
    value !== null &&
    typeof (value as StatusLike).code === 'number' &&
    typeof (value as StatusLike).details === 'string'
  );
}
