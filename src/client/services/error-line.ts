/** Finds the line of an application's last output that says why it failed. */
import { stripVTControlCharacters } from 'node:util';
import { createErrorCollector, errorSigns, isNoise } from '../../services/error-signs.ts';
import { clean, fit, line, paint } from '../render/text.ts';

const maxLength = 200;

/** It would take half of the line, and the report names the release already. */
const releaseDirectory = /(file:\/\/)?\/[^\s'"]*\/releases\/[0-9a-f]{64}\//g;

/** Removes colours and control characters from a line of an application. */
export const plainOutput = (text: string): string => clean(stripVTControlCharacters(text));

/**
 * Returns the last error message, or else the last line that is no part of a stack trace, or else ''.
 * @param output the lines of a replica all begin with its name. So does the result, unless `seen` has that name
 */
export function errorLine(output: readonly string[], seen = ''): string {
  const { replica, lines } = splitReplica(output);
  const found = findError(lines);
  return replica === null || found === '' || seen.includes(replica) ? found : `${replica}: ${found}`;
}

/** The evidence in released records names a replica only in a prefix of each line. */
export function splitReplica(output: readonly string[]): { replica: string | null; lines: readonly string[] } {
  const [prefix = '', replica = ''] = /^([a-z][\w-]*\.\d+): /.exec(output[0] ?? '') ?? [];
  if (prefix === '' || !output.every((text) => text.startsWith(prefix))) return { replica: null, lines: output };
  return { replica, lines: output.map((text) => text.slice(prefix.length)) };
}

/** Whether a line reads like an error. The last line of a process that still runs usually does not. */
export const isErrorLine = (text: string): boolean => errorSigns.some((sign) => sign(plainOutput(text).trim()));

/** Like `errorLine`, but '' unless a line reads like an error. The last line of a job may only be its progress. */
export const jobErrorLine = (output: readonly string[]): string => errorLine(createErrorCollector()(output));

function findError(output: readonly string[]): string {
  const all = output
    .flatMap((text) => text.split('\n'))
    .map((text) => plainOutput(text.slice(0, 5 * maxLength)).trim());
  const lines = all.filter((text) => !isNoise(text));
  const [found = lines.at(-1) ?? ''] = errorSigns.flatMap(
    (sign) => lines.findLast((text, at) => sign(text, lines[at - 1])) ?? [],
  );
  // A heading such as "Missing variables:" says little without its first item.
  const item = /^[^:]+:$/.test(found) ? (all[all.lastIndexOf(found) + 1] ?? '') : '';
  return quoteOf(`${found.replace(/^Error: /, '')} ${item}`);
}

/** A line of an application, short enough for a sentence. */
export const quoteOf = (text: string): string =>
  paint(fit(line(plainOutput(text).trim().replace(releaseDirectory, '')), maxLength), false);

/**
 * Keeps only the last of several starts that wrote the same lines, apart from numbers such as times and pids. The
 * beginning of the first start may be missing.
 */
export function withoutRepeats(output: readonly string[]): string[] {
  const shapes = output.map((text) => text.replace(/\d+/g, '0'));
  for (let period = 1; period < output.length; period += 1) {
    // A single line that counts up is progress, and one or two equal lines are chance.
    const lines = new Set(shapes).size === 1 ? output : shapes;
    const earlier = lines.slice(0, -period);
    if (earlier.length >= Math.min(period, 3) && earlier.every((text, at) => text === lines[at + period]))
      return output.slice(-period);
  }
  return [...output];
}
