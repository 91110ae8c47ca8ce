/** Parses and validates JSON from the store or from a file. */
import type { z } from 'zod';

/**
 * Returns the value, or the first invalid field and its problem. Never throws, so one bad record cannot hide others.
 */
export function parseAs<T>(text: string, schema: z.ZodType<T>): { value: T } | { problem: string } {
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch {
    return { problem: 'not JSON' };
  }
  const parsed = schema.safeParse(json);
  if (parsed.success) return { value: parsed.data };
  const issue = parsed.error.issues[0];
  return { problem: `${issue?.path.join('.') || '(top)'}: ${issue?.message ?? 'not as expected'}` };
}

/** Like `parseAs`, for a reader that treats an invalid value as a missing one. */
export function parseOrNull<T>(text: string | null | undefined, schema: z.ZodType<T>): T | null {
  if (text === null || text === undefined) return null;
  const parsed = parseAs(text, schema);
  return 'value' in parsed ? parsed.value : null;
}
