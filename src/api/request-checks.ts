/** Validates the fields of gRPC requests before they are used. Each error states what was expected. */
import type { z } from 'zod';
import { nodeIdPattern } from '../base/address.ts';
import { isBuildHash } from '../base/build-hash.ts';
import { ClusterError } from '../errors.ts';

const shown = (text: string): string => JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}…` : text);

/** At most `maxLength` UTF-16 units. */
export function checkText(what: string, text: string, maxLength: number): void {
  if (text.length > maxLength) {
    throw new ClusterError('usage', `${what} is too long`, {
      seen: `${text.length} characters`,
      wanted: `at most ${maxLength}`,
    });
  }
}

/** 64 lower-case hex digits. */
export function checkHash(hash: string): void {
  if (!isBuildHash(hash)) {
    throw new ClusterError('usage', 'not a build hash', { seen: shown(hash), wanted: '64 lower-case hex digits' });
  }
}

/** Accepts the ID of an update or a deployment, or '' for the current update. The ID becomes part of a store key. */
export function checkUpdateId(id: string): void {
  if (!/^[A-Za-z0-9._-]{0,128}$/.test(id)) {
    throw new ClusterError('usage', 'invalid update ID', {
      seen: shown(id),
      wanted: 'letters, digits and . _ -, at most 128',
      next: 'see `claudecluster updates list`',
    });
  }
}

export function checkNodeId(id: string): void {
  if (!nodeIdPattern.test(id)) {
    throw new ClusterError('usage', 'invalid node ID', {
      seen: shown(id),
      wanted: 'lower-case letters, digits, dashes',
    });
  }
}

/** Refuses a uint64 above 2^53 instead of rounding it. */
export function checkSafeInteger(what: string, value: number): void {
  if (!Number.isSafeInteger(value) || value < 0) {
    throw new ClusterError('usage', `invalid number for ${what}`, {
      seen: String(value),
      wanted: 'a whole number from 0 to 2^53 - 1',
    });
  }
}

/** Parses a JSON object. @param what names it in errors */
export function parseObject(what: string, json: string, maxLength: number): Record<string, unknown> {
  checkText(what, json, maxLength);
  let value: unknown;
  try {
    value = JSON.parse(json);
  } catch (cause) {
    throw new ClusterError('usage', `${what} is not JSON`, { seen: shown(json) }, cause);
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    throw new ClusterError('usage', `${what} is not a JSON object`, { seen: shown(json) });
  }
  return value as Record<string, unknown>;
}

/** Parses a request that travels as JSON. Throws ClusterError 'usage'. @param of names its kind in errors */
export function parseRequest<T>(json: string, schema: z.ZodType<T>, of: string, maxLength = 16 * 1024): T {
  const parsed = schema.safeParse(parseObject('the request', json, maxLength));
  if (parsed.success) return parsed.data;
  const [issue] = parsed.error.issues;
  throw new ClusterError('usage', `invalid ${of} request`, { seen: `${issue?.path.join('.')}: ${issue?.message}` });
}
