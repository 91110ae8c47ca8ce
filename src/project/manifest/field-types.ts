/**
 * The kinds of values in a manifest. Each has a reader and a JSON Schema. Readers get every scalar as the text that was
 * typed, so `3000` equals `"3000"`, and `1.10` or `007` in a variable stays as it is.
 */
import { nearest } from '../../base/nearest.ts';
import { isRecord } from '../../base/strict-fields.ts';

export interface Problem {
  path: (string | number)[];
  actual: string;
  expected: string;
}

/** Where a value stands, and the list that collects the problems of its file. */
export interface Place {
  path: Problem['path'];
  problems: Problem[];
  /** The manifest has `image`, so its commands and paths are those of the image. */
  inImage?: boolean;
}

export interface Field<T> {
  schema: object;
  /** Returns undefined after it has recorded a problem. */
  read(value: unknown, at: Place): T | undefined;
}

export const inside = (at: Place, step: string | number): Place => ({ ...at, path: [...at.path, step] });

/** Shortens untrusted text and escapes its invisible characters. */
export function visible(text: string, lengthMax = 80): string {
  const short = text.length > lengthMax ? `${text.slice(0, lengthMax)}…` : text;
  return short.replace(/(?! )[\p{C}\p{Z}]/gu, (char) => `\\u${char.codePointAt(0)?.toString(16).padStart(4, '0')}`);
}

/** "a, b and c". A long list ends with a count. */
export function namesText(names: string[], shownMax = 6): string {
  const more = names.length - shownMax + 1;
  const shown = more > 1 ? [...names.slice(0, shownMax - 1), `${more} more`] : names;
  return shown.length < 2 ? shown.join('') : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`;
}

export function refuse(value: unknown, at: Place, expected: string): undefined {
  const actual = (value ?? '') === '' ? 'nothing' : visible(JSON.stringify(value));
  at.problems.push({ path: at.path, actual, expected });
}

export function described<T>(description: string, field: Field<T>): Field<T> {
  return { ...field, schema: { description, ...field.schema } };
}

/** A field without a value counts as absent, as when all of its lines are commented out. */
export function orEmpty<T>(field: Field<T>): Field<T> {
  return {
    schema: { anyOf: [field.schema, { type: 'null' }] },
    read: (value, at) => ((value ?? '') === '' ? undefined : field.read(value, at)),
  };
}

export function matching(pattern: RegExp, expected: string): Field<string> {
  return {
    schema: { type: 'string', pattern: pattern.source },
    read: (value, at) => (typeof value === 'string' && pattern.test(value) ? value : refuse(value, at, expected)),
  };
}

export const anyText: Field<string> = {
  schema: { type: ['string', 'number', 'boolean'] },
  read: (value, at) =>
    typeof value === 'string' && !/[\0\ufffd]/.test(value)
      ? value
      : refuse(value, at, 'UTF-8 text; quote a value that has brackets or a colon'),
};

export const yesOrNo: Field<boolean> = {
  schema: { enum: [true, false, 'true', 'false', 'yes', 'no'] },
  read: (value, at) =>
    typeof value === 'string' && /^(true|false|yes|no)$/i.test(value)
      ? /^(true|yes)$/i.test(value)
      : refuse(value, at, 'true or false'),
};

type Range = readonly [number, number];

export function wholeNumber([minimum, maximum]: Range): Field<number> {
  return {
    schema: { type: ['integer', 'string'], minimum, maximum, pattern: '^\\d+$' },
    read(value, at) {
      const number = typeof value === 'string' && /^\d+$/.test(value.trim()) ? Number(value) : Number.NaN;
      return number >= minimum && number <= maximum
        ? number
        : refuse(value, at, `a whole number from ${minimum} to ${maximum}`);
    },
  };
}

/** A number with a unit. The keys of `units` are lower-case patterns that match in either case. Only 0 needs no unit. */
export function quantity(units: Record<string, number>, [min, max]: Range, expected: string): Field<number> {
  const anyUnit = Object.keys(units)
    .join('|')
    .replace(/[a-z]/g, (letter) => `[${letter}${letter.toUpperCase()}]`);
  const pattern = new RegExp(`^(\\d+(?:\\.\\d+)?)\\s*(${anyUnit})$`);
  const withUnit = { type: 'string', pattern: pattern.source };
  return {
    schema: min === 0 ? { anyOf: [withUnit, { enum: [0, '0'] }] } : withUnit,
    read(value, at) {
      const [, digits, unit = ''] = (typeof value === 'string' && pattern.exec(value.trim())) || [];
      const factor = Object.entries(units).find(([name]) => new RegExp(`^(${name})$`, 'i').test(unit))?.[1];
      const number = value === '0' ? 0 : Math.round(Number(digits) * Number(factor));
      return number >= min && number <= max ? number : refuse(value, at, expected);
    },
  };
}

/** A list, a single item, or names with commas between them. */
export function listOf<T>(item: Field<T>): Field<T[]> {
  return {
    schema: { anyOf: [{ type: 'array', items: item.schema }, item.schema, { type: 'string', pattern: ',' }] },
    read(value, at) {
      const items: unknown[] = typeof value === 'string' ? value.split(/\s*,\s*/) : [value].flat();
      const read = items.map((one, index) => item.read(one, Array.isArray(value) ? inside(at, index) : at));
      return read.every((one): one is T => one !== undefined) ? [...new Set(read)] : undefined;
    },
  };
}

/** Entries under names that the user chooses. Its reader returns the valid ones, sorted by name. */
export function entriesOf<T>(key: Field<string>, entry: Field<T>, max: number): Field<Record<string, T>> {
  return {
    schema: { type: 'object', propertyNames: key.schema, additionalProperties: entry.schema },
    read(value, at) {
      if (!isRecord(value)) return refuse(value, at, 'indented entries of the form `name: …`');
      const names = Object.keys(value).sort();
      if (names.length > max) return refuse(names, at, `at most ${max} entries`);
      const read = names.map((name) => [key.read(name, inside(at, name)), entry.read(value[name], inside(at, name))]);
      return Object.fromEntries(read.filter((pair) => !pair.includes(undefined)));
    },
  };
}

/** The value that a field reads. */
export type ValueOf<F> = F extends Field<infer T> ? T : never;

interface MappingOptions {
  required?: string[];
  /** What other tools call a field, with our name for it. */
  synonyms?: Record<string, string>;
  /** Fields that do not exist, with what to do instead. */
  unsupported?: Record<string, string>;
}

/** Its reader returns the valid fields, in the order of `fields`. */
export function mapping<T extends object>(
  fields: { [K in keyof T]: Field<T[K]> },
  options: MappingOptions = {},
): Field<Partial<T>> {
  const { required = [] } = options;
  const entries: [string, Field<unknown>][] = Object.entries(fields);
  const names = Object.keys(fields);
  const properties = Object.fromEntries(entries.map(([name, field]) => [name, field.schema]));
  return {
    schema: { type: 'object', properties, ...(required.length > 0 ? { required } : {}), additionalProperties: false },
    read(value, at) {
      if (!isRecord(value)) return refuse(value, at, `\`field: value\` with the fields ${names.join(', ')}`);
      for (const key of Object.keys(value)) {
        if (!names.includes(key)) at.problems.push({ path: [...at.path, key], ...explainUnknown(key, names, options) });
      }
      const given = entries.filter(([name]) => name in value || required.includes(name));
      const read = given.map(([name, field]) => [name, field.read(value[name], inside(at, name))]);
      return Object.fromEntries(read.filter(([, one]) => one !== undefined));
    },
  };
}

function explainUnknown(
  key: string,
  names: string[],
  { synonyms = {}, unsupported = {} }: MappingOptions,
): Omit<Problem, 'path'> {
  if (Object.hasOwn(unsupported, key)) {
    return {
      actual: 'a field that this version does not support',
      expected: `a manifest without it; ${unsupported[key]}`,
    };
  }
  const letters = (word: string): string => [...word].sort().join('');
  const close =
    names.find((name) => letters(name) === letters(key)) ?? nearest(key, [...names, ...Object.keys(synonyms)]);
  const expected =
    close === null ? `one of ${names.join(', ')}` : `a known one: did you mean ${synonyms[close] ?? close}?`;
  return { actual: 'an unknown field', expected };
}
