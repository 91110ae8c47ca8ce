/** The options of a benchmark that measures some parts in rounds. */
import { parseArgs } from 'node:util';

export interface Choice {
  parts: string[];
  runs: number;
  verbose: boolean;
  write: boolean;
}

/** Throws an Error for invalid arguments. */
export function parseChoice(args: string[], allParts: string[]): Choice {
  const [flag, text] = [{ type: 'boolean' }, { type: 'string' }] as const;
  const { values } = parseArgs({ args, options: { only: text, runs: text, verbose: flag, write: flag } });
  const parts = values.only?.split(',') ?? allParts;
  const runs = Number(values.runs ?? 5);
  const unknown = parts.find((part) => !allParts.includes(part));
  if (unknown !== undefined) throw new Error(`--only knows no part "${unknown}"`);
  if (!Number.isInteger(runs) || runs < 1) throw new Error('--runs takes a positive whole number');
  if (values.write && values.only !== undefined) throw new Error('--write needs all parts: omit --only');
  return { parts, runs, verbose: values.verbose ?? false, write: values.write ?? false };
}
