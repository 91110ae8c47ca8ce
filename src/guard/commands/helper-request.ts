/**
 * The format of a request to the root helper: one small file with names, hashes and integers, and no paths, free text
 * or options. Both sides use this module, and root treats every request as untrusted.
 */
import { isBuildHash } from '../../base/build-hash.ts';
import { isServiceName } from '../../base/service-names.ts';
import { type FieldCheck, isCount, isIdentifier, parseStrictly } from '../../base/strict-fields.ts';
import type { TrialRequest } from './activate.ts';
import type { CommitRequest } from './commit.ts';

/**
 * 'take-in' imports a fetched release or its Node.js, 'settle' ends a probation, and 'open-service' starts a service's
 * own request queue. The rest are node commands.
 */
export const rootCommands = ['take-in', 'activate', 'commit', 'rollback', 'verify', 'settle', 'open-service'] as const;

export interface RootRequest extends Partial<TrialRequest & CommitRequest> {
  verb: (typeof rootCommands)[number];
  /** The SHA-256 of a Node.js binary. */
  runtime?: string;
  service?: string;
}

/** The maximum request size, in bytes. */
export const requestBytesMax = 600;

/**
 * How long a caller waits for the helper to start, in ms. An older request has expired: the cluster may have moved on.
 */
export const requestTtlMs = 120_000;

/**
 * Returns why a request written at `writtenMs` has expired, or ''. Both times are by the file system's wall clock, and
 * `upMs` is the uptime. A time in the future means that the clock was set back.
 */
export function whyStale({ writtenMs, nowMs, upMs }: { writtenMs: number; nowMs: number; upMs: number }): string {
  const ageMs = nowMs - writtenMs;
  if (ageMs > upMs) return 'it was written before this host started';
  if (Math.abs(ageMs) <= requestTtlMs) return '';
  return ageMs > 0
    ? `it was written ${Math.round(ageMs / 1_000)} s ago`
    : "the host's clock was set back after it was written";
}

export const requestFields: Record<keyof RootRequest, FieldCheck> = {
  verb: (value) => rootCommands.some((one) => one === value),
  release: isBuildHash,
  runtime: isBuildHash,
  updateId: isIdentifier,
  epoch: isCount,
  incarnation: isIdentifier,
  trialMs: isCount,
  healthTimeoutMs: isCount,
  bootsMax: isCount,
  service: isServiceName,
};

/** Returns the parsed request, or the reason why it is invalid. */
export function parseRequest(text: string): RootRequest | string {
  const request = parseFields(text, requestFields) as RootRequest | string;
  if (typeof request === 'string') return request;
  return (request.verb === 'open-service') === 'service' in request ? request : 'its service does not match its verb';
}

/** Returns an object that has a verb and only valid `fields`, or the reason why `text` is none. */
export function parseFields(text: string, fields: Record<string, FieldCheck>): object | string {
  const value = parseStrictly(text, fields);
  return typeof value === 'string' || 'verb' in value ? value : 'it has no verb field';
}

/** The helper answers only files with such a name. */
export const isRequestName = (name: string): boolean => /^[0-9a-f]{16}$/.test(name);
