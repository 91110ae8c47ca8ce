/**
 * Lets the store hold a short name instead of the JSON of a value. A stored value must never be modified. `quicker`
 * uses this for the update record and its events; an `exact` bundle shows that the traces are the same.
 */

let byName = new Map<string, object>();
/** Caches recently parsed JSON, because the checkers read the same record repeatedly. */
const parsed = new Map<string, unknown>();
let lastName = 0;

/** Before each run. */
export function forgetTexts(): void {
  byName = new Map();
  lastName = 0;
}

/** A text that stands for the value. */
export function textOf(value: object): string {
  if (globalThis.simExact) return JSON.stringify(value);
  lastName += 1;
  const name = `#${lastName}`;
  byName.set(name, value);
  return name;
}

/** Returns the value behind a short name or JSON text, even a corrupted one. */
export function readBack(text: string): unknown {
  return readWhole(text.startsWith(spoiled) ? text.slice(spoiled.length) : text);
}

/** Parses a text for src/, which cannot read a corrupted one. */
function readWhole(text: string): unknown {
  const known = byName.get(text) ?? parsed.get(text);
  if (known !== undefined) return known;
  const value: unknown = JSON.parse(text);
  if (parsed.size > 200) parsed.clear();
  parsed.set(text, value);
  return value;
}

const spoiled = '\u0000';

/** Corrupts a text so that src/ cannot read it but the checkers still can. */
export const spoilText = (text: string): string => `${spoiled}${text}`;

/** True if two texts represent the same value. */
export function sameText(one: string, two: string): boolean {
  return one === two || JSON.stringify(readBack(one)) === JSON.stringify(readBack(two));
}

globalThis.simText = textOf;
globalThis.simValue = readWhole;
