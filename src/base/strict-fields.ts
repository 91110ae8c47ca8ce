/** Validates parsed data without a library, for guards and root's programs. */

export type FieldCheck = (value: unknown) => boolean;

export const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** A privileged program accepts no unknown field. Returns an object with only valid `fields`, or why `text` is none. */
export function parseStrictly(text: string, fields: Record<string, FieldCheck>): object | string {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return 'it is not JSON';
  }
  if (!isRecord(value)) return 'it is not an object';
  for (const [name, given] of Object.entries(value)) {
    if (!Object.hasOwn(fields, name)) return 'it has an unknown field';
    if (!fields[name]?.(given)) return `its ${name} is invalid`;
  }
  return value;
}
