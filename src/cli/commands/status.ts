/** `claudecluster status` */

import {
  type Context,
  type GlobalOptions,
  jsonLine,
  printLines,
  wantsColor,
  withSession,
} from '../../client/context.ts';
import { parseDuration } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { errorLines } from '../../client/render/error.ts';
import { statusLines } from '../../client/render/status.ts';
import { type Line, paintAll } from '../../client/render/text.ts';
import { servicesStatusLines } from '../../client/services/service-text.ts';
import type { Session } from '../../client/session.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import { asClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface StatusOptions extends GlobalOptions {
  watch?: boolean;
  every?: string;
}

export const register: Register = (program) => {
  withGlobals(program.command('status'))
    .description("show the quorum, the leader, and each node's health and release")
    .option('--watch', 'refresh until Ctrl-C (default: print once)')
    .option('--every <duration>', 'refresh interval; implies --watch (default: 1s)')
    .examples('claudecluster status', 'claudecluster status --json', 'claudecluster status --watch --every 500ms')
    .runs(status);
};

export async function status(ctx: Context, options: StatusOptions): Promise<ExitCode> {
  const everyMs = parseDuration(options.every ?? '1s', '--every');
  return withSession(ctx, options, async (session) => {
    if (options.watch || options.every !== undefined) return watchStatus(ctx, session, options.json === true, everyMs);
    const seen = await session.control.status();
    if (options.json) await jsonLine(ctx, seen);
    else {
      await printLines(ctx, statusLines(seen));
      await printLines(ctx, await serviceLines(session));
    }
    return exit.done;
  });
}

/** Older nodes know no services, and the status must be shown whatever else fails. */
function serviceLines(session: Session): Promise<Line[]> {
  return session.services.list().then(servicesStatusLines, () => []);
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
      await show(...(await pollStatus(session, json, ctx.stdout.isTty ? ctx.stdout.rows() - 1 : undefined)));
      await ctx.clock.sleep(everyMs, stop);
    }
  } finally {
    await screen.end();
  }
  return exit.done;
}

/** Returns the status as text (at most `maxRows` lines) and as a JSON document. */
async function pollStatus(
  session: Session,
  json: boolean,
  maxRows = Number.POSITIVE_INFINITY,
): Promise<[Line[], unknown]> {
  try {
    const seen: ClusterStatus = await session.control.status();
    const services = json ? [] : await serviceLines(session);
    return [[...statusLines(seen, maxRows - services.length), ...services], seen];
  } catch (thrown) {
    const error = asClusterError(thrown);
    // A cluster responds again after a leader change. Waiting does not fix other errors.
    if (error.code !== 'unavailable' && error.code !== 'no-leader') throw error;
    return [errorLines(error), { error }];
  }
}
