/**
 * The format of a request to the root helper: one small file with names, hashes and integers, and no paths, free text
 * or options. Both sides use this module, and root treats every request as untrusted.
 */
import { isBuildHash } from '../../../base/build-hash.ts';

/** 'take-in' imports a fetched release or its Node.js, and 'settle' ends a probation. The rest are node commands. */
export const rootCommands = ['take-in', 'activate', 'commit', 'rollback', 'verify', 'settle'] as const;

export interface RootRequest {
  verb: (typeof rootCommands)[number];
  /** buildHash. */
  release?: string;
  /** The SHA-256 of a Node.js binary. */
  runtime?: string;
  updateId?: string;
  epoch?: number;
  incarnation?: string;
  trialMs?: number;
  healthTimeoutMs?: number;
  bootsMax?: number;
}

/** The maximum request size, in bytes. */
export const requestBytesMax = 600;

/**
 * How long a caller waits for the helper to start, in ms. An older request has expired: the cluster may have moved on.
 */
export const requestTtlMs = 120_000;

/**
 * Returns why a request written at `writtenMs` has expired, or ''. Both times are wall-clock times, because files have
 * no others; `upMs` is the uptime. A time in the future means that the clock was set back.
 */
export function whyStale({ writtenMs, nowMs, upMs }: { writtenMs: number; nowMs: number; upMs: number }): string {
  const ageMs = nowMs - writtenMs;
  if (ageMs > upMs) return 'it was written before this host started';
  if (Math.abs(ageMs) <= requestTtlMs) return '';
  return ageMs > 0
    ? `it was written ${Math.round(ageMs / 1_000)} s ago`
    : "the host's clock was set back after it was written";
}

const isIdentifier = (value: unknown): boolean =>
  typeof value === 'string' && /^[A-Za-z0-9][A-Za-z0-9._:-]{0,99}$/.test(value);
const isNumber = (value: unknown): boolean => typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;

const fields: Record<keyof RootRequest, (value: unknown) => boolean> = {
  verb: (value) => rootCommands.some((one) => one === value),
  release: isBuildHash,
  runtime: isBuildHash,
  updateId: isIdentifier,
  epoch: isNumber,
  incarnation: isIdentifier,
  trialMs: isNumber,
  healthTimeoutMs: isNumber,
  bootsMax: isNumber,
};

/** Returns the parsed request, or the reason why it is invalid. */
export function parseRequest(text: string): RootRequest | string {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return 'it is not JSON';
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return 'it is not an object';
  for (const [name, given] of Object.entries(value)) {
    if (!Object.hasOwn(fields, name)) return 'it has an unknown field';
    if (!fields[name as keyof RootRequest](given)) return `its ${name} is invalid`;
  }
  return 'verb' in value ? (value as RootRequest) : 'it has no verb field';
}

/** The helper answers only files with such a name. */
export const isRequestName = (name: string): boolean => /^[0-9a-f]{16}$/.test(name);
