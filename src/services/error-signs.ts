/** Recognises the lines of an application's output that say why it failed. Pure. */

import { stripVTControlCharacters } from 'node:util';
import { parseDeniedWrite } from './denied-write.ts';
import { isImageSign, isRefusedOnLoopback } from './image-signs.ts';

const lineLengthMax = 500;

/** Lines that runtimes and wrappers print around an error. */
const noise = [
  /^at .*[:(]/,
  /^File ".*", line \d/,
  /^from .*:\d+:in /,
  /^(?!.*': ).*:\d+:in [`'].*'$/,
  /^#\d+ (\/|\{main\}|\[internal)/,
  /^(Node\.js v\d|Traceback \(|Require stack:|goroutine \d|exit status \d|npm (ERR!|error) |note: run with )/,
  /^(throw|raise) /,
  /^exit(ing|ed) with (error |exit )?(code|status) \d+\.?$/i,
  /^\(Use `node --trace-/,
  /^(- \/|\.\.\. \d+ )/,
  /^(code|errno|syscall|requireStack): /,
  /^\w+: (null|undefined|true|false|\[[\w :()]+\]),?$/,
  /^\S+:\d+( \+0x[0-9a-f]+)?$/,
  /^[^\p{L}\p{N}]*$/u,
];

const exceptions = [
  /^(Caused by: |Exception in thread ".*" )?[\w.$]*(Error|Exception)( \[\w+\])?:/i,
  /^(panic|(PHP )?fatal error):|\([\w:]*Error\)$/i,
  // Many classes of Ruby and Python have no such suffix, as in PG::UndefinedTable.
  /^([A-Z]\w*::)+[A-Z]\w*:( |$)/,
  /:\d+:in [`'][^']*': /,
  /^([a-z_]\w*\.)+(errors|exceptions|exc|models)(\.[A-Z]\w+)+: /,
];

/** The application says that it ends with this line. */
const fatalLevel = /^(fatal:|\[fatal\])/i;

const errorWords =
  /\b(error|fatal|panic|exception|failed|cannot|unable|denied|refused|not found|no such|missing|not set)\b/i;

/** Rake follows an exception with those that were rescued on the way to it. */
const causeHeading = 'Caused by:';

/** Takes a trimmed line without colours, as the signs do. */
export const isNoise = (text: string): boolean => noise.some((pattern) => pattern.test(text));

/** Takes such a line too. */
export const isException = (text: string): boolean => exceptions.some((pattern) => pattern.test(text));

type Sign = (text: string, previous?: string) => boolean;

/** The most reliable sign comes first. */
export const errorSigns: Sign[] = [
  (text, previous) => previous !== causeHeading && (isException(text) || fatalLevel.test(text)),
  (text) => errorWords.test(text),
];

const keptSigns: Sign[] = [...errorSigns, (text) => parseDeniedWrite(text) !== null, isImageSign, isRefusedOnLoopback];

export const collectedErrorsMax = keptSigns.length;

/**
 * Follows output of any length. Each call takes further lines, and returns the last line so far with each sign. The lines
 * stay whole, because a part of a secret could not be masked.
 */
export function createErrorCollector(): (lines: readonly string[]) => string[] {
  const found = new Map<Sign, string>();
  let previous = '';
  return (lines) => {
    for (const line of lines) {
      const text = stripVTControlCharacters(line.slice(0, lineLengthMax)).trim();
      if (isNoise(text)) continue;
      const signs = previous === causeHeading ? [] : keptSigns.filter((sign) => sign(text));
      for (const sign of signs) {
        // The map keeps the order of the output.
        found.delete(sign);
        found.set(sign, line);
      }
      previous = text;
    }
    return [...new Set(found.values())];
  };
}

/** Returns at most `count` lines: the end of the output, after those of `errors` that it lacks. */
export function tailWithErrors(output: readonly string[], errors: readonly string[], count = 30): string[] {
  const lackedBy = (tail: string[]): string[] => errors.filter((error) => !tail.includes(error));
  if (lackedBy(output.slice(-count)).length === 0) return output.slice(-count);
  const tail = output.slice(errors.length + 1 - count);
  return [...lackedBy(tail), '...', ...tail];
}
