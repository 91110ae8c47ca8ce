/**
 * The seeds that last caught each mutant (`npm run sim:mutants -- --write`). They are tried first, which only saves
 * time: if none catches the mutant, a full search follows.
 */
import { readFileSync, writeFileSync } from 'node:fs';

const file = new URL('caught-by.json', import.meta.url);

/** By the mutant's name. */
export type Remembered = Record<string, number[]>;

export function readRemembered(): Remembered {
  return JSON.parse(readFileSync(file, 'utf8')) as Remembered;
}

/** Writes the seeds in the order of `names` and drops those of other mutants. */
export function writeRemembered(remembered: Remembered, names: string[]): void {
  const lines = names
    .filter((name) => (remembered[name] ?? []).length > 0)
    .map((name) => `  ${JSON.stringify(name)}: ${JSON.stringify(remembered[name])}`);
  writeFileSync(file, `{\n${lines.join(',\n')}\n}\n`);
}
