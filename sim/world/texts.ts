/**
 * Lets the store hold a short name instead of the JSON of a value. A stored value must never be modified. `quicker`
 * uses this for the update record and its events; an `exact` bundle shows that the traces are the same.
 */

let byName = new Map<string, object>();
/** What was read of late where the text is JSON: checkers ask for the same record again and again. */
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

/** The value of a text, whichever way it was made: also what a spoiled one was. */
export function readBack(text: string): unknown {
  return readWhole(text.startsWith(spoiled) ? text.slice(spoiled.length) : text);
}

/** What src/ makes of it: a spoiled one it cannot read. */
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

/** Do two texts say the same? */
export function sameText(one: string, two: string): boolean {
  return one === two || JSON.stringify(readBack(one)) === JSON.stringify(readBack(two));
}

globalThis.simText = textOf;
globalThis.simValue = readWhole;
