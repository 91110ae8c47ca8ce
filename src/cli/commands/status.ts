/** `claudecluster status` */

import { Option } from 'commander';
import {
  type Context,
  type GlobalOptions,
  jsonLine,
  printLines,
  printRemark,
  wantsColor,
  withSession,
} from '../../client/context.ts';
import { glanceAtUsage, readWithUsage } from '../../client/disk-usage.ts';
import { parseDuration } from '../../client/duration.ts';
import { type ExitCode, exit, exitOfError } from '../../client/exit-codes.ts';
import { overviewLines, readOverview } from '../../client/overview.ts';
import { usageLines } from '../../client/render/disk-usage.ts';
import { errorLines } from '../../client/render/error.ts';
import { type Line, paintAll } from '../../client/render/text.ts';
import type { Session } from '../../client/session.ts';
import { asClusterError } from '../../errors.ts';
import { needsAction } from '../../ports/conditions.ts';
import { type Register, withGlobals } from '../register.ts';

interface StatusOptions extends GlobalOptions {
  check?: boolean;
  disk?: true | string[];
  watch?: boolean;
  every?: string;
}

const glancedParts = 10;

export const register: Register = (program) => {
  withGlobals(program.command('status'))
    .description('show what needs action, the services and the nodes')
    .addOption(
      new Option('--check', 'exit with 5 while a condition needs action (default: exit with 0)').conflicts([
        'watch',
        'every',
      ]),
    )
    .addOption(
      new Option(
        '--disk [nodes...]',
        'measure what takes the disk space (default: 10 nodes, low ones first)',
      ).conflicts(['check', 'watch', 'every']),
    )
    .option('--watch', 'refresh until Ctrl-C (default: print once)')
    .option('--every <duration>', 'refresh interval; implies --watch (default: 1s)')
    .examples(
      'claudecluster status',
      'claudecluster status --check --json',
      'claudecluster status --disk host1',
      'claudecluster status --watch --every 500ms',
    )
    .runs(status);
};

export async function status(ctx: Context, options: StatusOptions): Promise<ExitCode> {
  const everyMs = parseDuration(options.every ?? '1s', '--every');
  return withSession(ctx, { ...options, callsAtOnce: true }, async (session) => {
    if (options.watch || options.every !== undefined) return watchStatus(ctx, session, options.json === true, everyMs);
    if (options.disk) return showDisks(ctx, session, options.json === true, options.disk === true ? [] : options.disk);
    const overview = await readOverview(session);
    await (options.json ? jsonLine(ctx, overview.status) : printLines(ctx, overviewLines(overview)));
    // Programs poll with these flags, and must not keep a disk busy.
    if (!options.check && !options.json) {
      const rows = usageLines(await glanceAtUsage(session, overview.status.nodes, ctx.clock), glancedParts);
      if (rows.length > 0) await printLines(ctx, rows);
      // A slow service is still healthy, so nothing above leads to the cause.
      if (overview.services.some(({ release }) => release !== null))
        await printRemark(ctx, 'If a service is slow, run: claudecluster top');
    }
    if (!options.check) return exit.done;
    const { conditions, servicesProblem } = overview.status;
    return conditions.some(needsAction) ? exit.operator : servicesProblem ? exit.unexpected : exit.done;
  });
}

async function showDisks(ctx: Context, session: Session, json: boolean, nodeIds: string[]): Promise<ExitCode> {
  const read = await readWithUsage(session, nodeIds);
  const { diskUsage } = read;
  if ('error' in read) {
    await (json ? jsonLine(ctx, read) : printLines(ctx, [...errorLines(read.error), ...usageLines(diskUsage)]));
    return exitOfError(read.error.code);
  }
  if (json) await jsonLine(ctx, { ...read.status, diskUsage });
  else await printLines(ctx, [...overviewLines(read), ...usageLines(diskUsage)]);
  return diskUsage.nodes.every(({ problem }) => problem) ? exit.unexpected : exit.done;
}

async function watchStatus(ctx: Context, session: Session, json: boolean, everyMs: number): Promise<ExitCode> {
  const stop = ctx.interrupts();
  const { createLiveScreen } = await import('../../client/live-screen.ts');
  const screen = createLiveScreen(ctx.stdout, wantsColor(ctx));
  let last = '';
  const show = async (rows: Line[], document: unknown): Promise<void> => {
    if (!json && ctx.stdout.isTty) return screen.draw(rows);
    const text = json ? `${JSON.stringify(document)}\n` : `${paintAll(rows, false)}\n`;
    if (text !== last) await ctx.stdout.write(text);
    last = text;
  };
  try {
    while (!stop.aborted) {
      await show(...(await pollStatus(session, ctx.stdout.isTty ? ctx.stdout.rows() - 1 : undefined)));
      await ctx.clock.sleep(everyMs, stop);
    }
  } finally {
    await screen.end();
  }
  return exit.done;
}

/** Returns the status as text (at most `maxRows` lines) and as a JSON document. */
async function pollStatus(session: Session, maxRows = Number.POSITIVE_INFINITY): Promise<[Line[], unknown]> {
  try {
    const overview = await readOverview(session);
    return [overviewLines(overview, maxRows), overview.status];
  } catch (thrown) {
    const error = asClusterError(thrown);
    // A cluster responds again after a leader change. Waiting does not fix other errors.
    if (error.code !== 'unavailable' && error.code !== 'no-leader') throw error;
    return [errorLines(error), { error }];
  }
}
