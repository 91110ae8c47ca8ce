/** Validates parsed data without a library, for guards and root's programs. */
import { readOrEmpty } from './files.ts';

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

export const isText = (value: unknown, max = 200): value is string => typeof value === 'string' && value.length <= max;

export const isCount = (value: unknown): value is number =>
  typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;

/** The form of an update's id and of an incarnation. */
export const isIdentifier = (value: unknown): boolean =>
  typeof value === 'string' && /^[A-Za-z0-9][A-Za-z0-9._:-]{0,99}$/.test(value);

export const isRevision = (value: unknown): value is string =>
  typeof value === 'string' && /^([0-9a-f]{16,64})?$/.test(value);

export type Fields = Record<string, unknown>;

/** The fields of a JSON object, or null for any other text. */
export function fieldsOf(text: string): Fields | null {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Fields) : null;
  } catch {
    return null;
  }
}

/** The fields of a JSON file. A missing, unreadable or corrupt file has none. */
export function readFields(path: string): Fields {
  const text = readOrEmpty(path);
  return (text === null ? null : fieldsOf(text)) ?? {};
}
