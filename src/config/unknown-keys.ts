/**
 * Drops unknown configuration keys with a warning that suggests the closest known key. The keys come from the schema
 * itself, so there is no second list to maintain.
 */
import type { z } from 'zod';
import { nearest } from '../base/nearest.ts';

/** Each round handles one more level of nesting. No configuration is this deep. */
const maxRounds = 10;

/** Returns `value` without its unknown keys, and validates nothing else. Never throws. */
export function dropUnknownKeys(schema: z.ZodType, value: unknown): { known: unknown; warnings: string[] } {
  const known: unknown = structuredClone(value);
  const warnings: string[] = [];
  for (let round = 0; round < maxRounds; round += 1) {
    const parsed = schema.safeParse(known);
    const found = parsed.success ? [] : parsed.error.issues.flatMap((issue) => unrecognised(issue, known));
    if (found.length === 0) break;
    for (const { path, key } of found) {
      const parent = at(known, path);
      if (parent === null || !(key in parent)) continue;
      delete parent[key];
      warnings.push(warningFor([...path, key].join('.'), nearest(key, keysAt(schema, path))));
    }
  }
  return { known, warnings };
}

interface Unknown {
  path: PropertyKey[];
  key: string;
}

/** In a union, the branch with the fewest errors counts as the intended one. */
function unrecognised(issue: z.core.$ZodIssue, value: unknown): Unknown[] {
  if (issue.code === 'unrecognized_keys') return issue.keys.map((key) => ({ path: issue.path, key }));
  if (issue.code !== 'invalid_union') return [];
  const wrong = (branch: z.core.$ZodIssue[]): number =>
    branch.filter((one) => one.code !== 'unrecognized_keys').length * 1000 + branch.length;
  const [meant = []] = issue.errors.toSorted((one, other) => wrong(one) - wrong(other));
  return meant.flatMap((one) => unrecognised({ ...one, path: [...issue.path, ...one.path] }, value));
}

type Plain = Record<string, unknown>;

function at(value: unknown, path: PropertyKey[]): Plain | null {
  let here: unknown = value;
  for (const step of path) here = isPlain(here) || Array.isArray(here) ? (here as Plain)[String(step)] : undefined;
  return isPlain(here) ? here : null;
}

const isPlain = (value: unknown): value is Plain =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Returns the keys that the schema knows at `path`, through wrappers and all branches of unions. */
function keysAt(schema: unknown, path: PropertyKey[]): string[] {
  const { def } = schema as { def?: { type: string; innerType?: unknown; options?: unknown[]; shape?: Plain } };
  if (def === undefined) return [];
  if (def.innerType !== undefined) return keysAt(def.innerType, path);
  if (def.options !== undefined) return def.options.flatMap((option) => keysAt(option, path));
  if (def.shape === undefined) return [];
  const [step, ...rest] = path;
  return step === undefined ? Object.keys(def.shape) : keysAt(def.shape[String(step)] ?? {}, rest);
}

function warningFor(name: string, meant: string | null): string {
  const perhaps = meant === null ? 'unknown key' : `did you mean ${meant}?`;
  return `${name} is ignored: ${perhaps}`;
}
