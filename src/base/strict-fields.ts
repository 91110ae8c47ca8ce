/** Validates a request to a privileged program, which accepts no field that it does not know. Builtins only. */

export type FieldCheck = (value: unknown) => boolean;

/** Returns an object that has only valid `fields`, or the reason why `text` is none. */
export function parseStrictly(text: string, fields: Record<string, FieldCheck>): object | string {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return 'it is not JSON';
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return 'it is not an object';
  for (const [name, given] of Object.entries(value)) {
    if (!Object.hasOwn(fields, name)) return 'it has an unknown field';
    if (!fields[name]?.(given)) return `its ${name} is invalid`;
  }
  return value;
}
