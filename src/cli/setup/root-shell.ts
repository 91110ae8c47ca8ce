/** Runs commands as root on a host, through the user's `ssh`. */
import type { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { ClusterError, type ErrorDetail, errorCodes } from '../../errors.ts';

export interface RemoteResult {
  code: number;
  stdout: string;
  stderr: string;
}

export interface RemoteOptions {
  /** The command's standard input. */
  input?: string | Uint8Array | AsyncIterable<Uint8Array>;
  /** Receives each line of both outputs as it arrives. */
  onLine?: (text: string) => void;
}

/** Throws ClusterError 'unavailable' if ssh fails and 'denied' if sudo does, but not for an exit code. */
export type RootShell = (argv: string[], options?: RemoteOptions) => Promise<RemoteResult>;

export const lastLines = (text: string, count = 12): string =>
  text
    .split(/\r?\n/)
    .filter((one) => one.trim() !== '')
    .slice(-count)
    .join('\n');

/** Returns standard output. Throws ClusterError for a failure: the one that claudecluster has printed, if any. */
export function outputOf({ code, stdout, stderr }: RemoteResult, command: string): string {
  if (code === 0) return stdout;
  throw (
    printedError(lastLines(stdout, 1)) ??
    new ClusterError('operator-needed', `${command} failed with exit code ${code}`, { seen: lastLines(stderr) })
  );
}

/** Returns the error in a JSON line of claudecluster, or null. */
export function printedError(text: string): ClusterError | null {
  try {
    const { code, message, ...detail } = JSON.parse(text).error;
    const known = errorCodes.find((one) => one === code) ?? 'refused';
    const texts: ErrorDetail = Object.fromEntries(Object.entries(detail).filter(([, one]) => typeof one === 'string'));
    return new ClusterError(known, String(message), texts);
  } catch {
    return null;
  }
}

/** Runs the host's own claudecluster, and returns its JSON document. Throws ClusterError. */
export async function askHost<T>(
  shell: RootShell,
  words: string[],
  schema: z.ZodType<T>,
  options?: RemoteOptions,
): Promise<T> {
  const command = `claudecluster ${words.join(' ')}`;
  const output = outputOf(await shell(['claudecluster', ...words, '--json'], options), command);
  const document = parseOrNull(lastLines(output, 1), schema);
  // The output is not quoted, because it may be a token.
  if (document === null) throw new ClusterError('internal', `cannot read the output of ${command}`);
  return document;
}
