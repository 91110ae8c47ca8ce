/** The file of `--summary`. */
import { accessSync, constants, statSync, writeFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { Context } from '../../client/context.ts';
import { clean } from '../../client/render/text.ts';
import { type SummaryInput, summaryMarkdown } from '../../client/services/summary.ts';
import { asClusterError, ClusterError } from '../../errors.ts';

/** Returns the absolute path. Throws ClusterError 'usage', so that a wrong path is noticed before the deployment. */
export function checkSummaryFile({ cwd }: Context, file: string): string {
  const path = resolve(cwd, file);
  try {
    const stats = statSync(path, { throwIfNoEntry: false });
    if (stats?.isDirectory()) throw new Error('it is a directory');
    accessSync(stats === undefined ? dirname(path) : path, constants.W_OK);
    return path;
  } catch (cause) {
    const detail = {
      seen: asClusterError(cause).message,
      wanted: 'a writable file',
      next: 'pass another path to --summary',
    };
    throw new ClusterError('usage', `cannot write ${path}`, detail, cause);
  }
}

/** A failure is only a warning, because the exit code has to describe the deployment. */
export async function writeSummary(ctx: Context, path: string, input: SummaryInput): Promise<void> {
  try {
    writeFileSync(path, summaryMarkdown(input));
  } catch (thrown) {
    await ctx.stderr.write(`warning: cannot write the summary: ${clean(asClusterError(thrown).message)}\n`);
  }
}
