/** Shortens stack traces, so that the last lines of a failed release still contain the error before them. Pure. */

import { parseDeniedWrite } from '../../../services/denied-write.ts';
import { tailWithErrors } from '../../../services/error-signs.ts';
import { isImageSign, isRefusedOnLoopback, isRefusedSomewhere } from '../../../services/image-signs.ts';

/** How many lines the guard reads for its evidence. A trace of Rails or Java has 50 to 200. */
export const logTailLines = 300;

/** Most runtimes print the innermost frame first, and Python prints it last. */
const keptAtEachEnd = 3;

/** The evidence has 30 lines, and ends with the response to the health check. */
const linesWithSigns = 24;

const pythonFrame = /^\s+File ".*", line \d/;
/** JavaScript and Java; Ruby, whose error line begins like a frame. */
const frames = [pythonFrame, /^\s+at \S/, /^(?!.*': ).*:\d+:in [`'].*'$/];

export function shortenStackTraces(lines: readonly string[]): string[] {
  const kept: string[] = [];
  let trace: string[] = [];
  const endTrace = (): void => {
    const omitted = trace.length - 2 * keptAtEachEnd;
    if (omitted > 1) trace.splice(keptAtEachEnd, omitted, `    ... ${omitted} more lines`);
    kept.push(...trace);
    trace = [];
  };
  for (const line of lines) {
    const isPythonSource = line.startsWith('    ') && pythonFrame.test(trace[0] ?? '');
    if (isPythonSource || (line.length < 1_000 && frames.some((frame) => frame.test(line)))) {
      trace.push(line);
    } else {
      endTrace();
      kept.push(line);
    }
  }
  endTrace();
  // A server may report the death of its workers at length, after the write or the connection that caused it.
  const write = kept.findLast((line) => parseDeniedWrite(line) !== null) ?? kept.findLast(isImageSign);
  const refusal = kept.findLast(isRefusedOnLoopback) ?? kept.findLast(isRefusedSomewhere);
  const signs = [...new Set(kept.filter((line) => line === write || line === refusal))];
  return signs.length === 0 ? kept : tailWithErrors(kept, signs, linesWithSigns);
}
