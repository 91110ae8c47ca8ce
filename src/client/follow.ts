/**
 * Shows the progress of an update: as a live view on a terminal, as a log elsewhere or with `--verbose`, or as JSON
 * lines.
 */
import type { UpdateRecord } from '../cluster/update/record.ts';
import { type Context, jsonLine, wantsColor } from './context.ts';
import { formatDuration } from './duration.ts';
import { type ExitCode, exit, exitOfRecord } from './exit-codes.ts';
import {
  applyDisconnect,
  applyEvent,
  applyRecord,
  applyStatus,
  eventText,
  startView,
  type View,
  viewLines,
} from './live-view.ts';
import { createHeldLine, createProgressLog } from './progress-log.ts';
import { reportLines } from './render/report.ts';
import { line, paintAll } from './render/text.ts';
import { reportOf } from './report.ts';
import { outputLines } from './services/job-text.ts';
import type { Session } from './session.ts';
import { type Followed, followUpdate, type Observer } from './update-flow.ts';

export interface FollowRequest {
  /** '' selects the running update, or else the latest one. */
  updateId: string;
  after: number;
  record: UpdateRecord | null;
  /** Bytes that were pushed to the leader before. */
  pushedBytes: number;
  startedMs: number;
  json: boolean;
  /** Prints every event and every reconnect. It has no effect on JSON. */
  verbose: boolean;
}

export const verboseHelp = 'print every step, wait and reconnect on its own line';

/** Redraws are infrequent, so that a terminal on a slow connection keeps up. */
export const redrawMs = 200;
const statusEveryMs = 1000;

/** Shows the update until it ends or the user interrupts. Returns the exit code. */
export async function showProgress(ctx: Context, session: Session, request: FollowRequest): Promise<ExitCode> {
  const interrupted = ctx.interrupts();
  const show = request.json ? showJson : ctx.stdout.isTty && !request.verbose ? showLive : showLog;
  const followed = alreadyEnded(request) ?? (await show(ctx, session, request, interrupted));
  // The connection is fine: the update needs an operator, and the error says what to do.
  if (followed.kind === 'lost' && followed.why.code === 'operator-needed') throw followed.why;
  if (followed.kind !== 'ended') return reportDetached(ctx, request, followed);
  const elapsedMs = ctx.clock.nowMs() - request.startedMs;
  const report = reportOf(followed.record, request.pushedBytes, elapsedMs);
  if (request.json) await jsonLine(ctx, report);
  else await ctx.stdout.write(`\n${paintAll(reportLines(report), wantsColor(ctx))}`);
  return exitOfRecord(followed.record);
}

/** Detects that the last event was already seen. Waiting for another one would never end. */
export function alreadyEnded({ record, after }: FollowRequest): Followed | null {
  return record !== null && record.outcome !== null && after >= record.lastEvent ? { kind: 'ended', record } : null;
}

/** Says how to watch or stop what continues in the cluster. `known` adds fields to the JSON line. */
export async function reportDetached(
  ctx: Context,
  request: FollowRequest,
  followed: Exclude<Followed, { kind: 'ended' }>,
  known: object = {},
): Promise<ExitCode> {
  const { record } = request;
  const subject = record?.deployment ? `deployment of ${record.service}` : 'update';
  // Without an ID, `updates abort` means claudecluster's own update.
  const abort = record?.deployment ? `abort ${record.id}` : 'abort';
  const next = `claudecluster updates watch ${request.updateId} --from ${followed.lastEvent}`.replace('  ', ' ');
  const why = followed.kind === 'lost' ? followed.why.message : 'you stopped watching';
  if (request.json) {
    await jsonLine(ctx, {
      ...known,
      outcome: null,
      updateId: request.updateId,
      lastEvent: followed.lastEvent,
      why,
      next,
    });
  }
  await ctx.stderr.write(
    paintAll(
      [
        line(`${why}: the ${subject} continues in the cluster.`),
        line(`  watch it:  ${next}`),
        line(`  stop it:   claudecluster updates ${abort}   (or pause, revert)`),
      ],
      false,
    ),
  );
  return exit.detached;
}

type Show = (ctx: Context, session: Session, request: FollowRequest, signal: AbortSignal) => Promise<Followed>;

export const showJson: Show = (ctx, session, { updateId, after }, signal) =>
  followUpdate(ctx, session, updateId, after, signal, {
    event: (event) => jsonLine(ctx, { event }),
    reconnecting: () => undefined,
  });

export const showLog: Show = (ctx, session, { updateId, after, record, startedMs, verbose }, signal) => {
  const lineOf = verbose ? eventText : createProgressLog(record, after);
  const omitted = createHeldLine(ctx.clock);
  const print = (text: string): Promise<void> => {
    const elapsed = formatDuration(ctx.clock.nowMs() - startedMs).padStart(8);
    return ctx.stdout.write(paintAll([line(`${elapsed}  ${text}`)], false));
  };
  let isReconnecting = false;
  return followUpdate(ctx, session, updateId, after, signal, {
    event: async (event) => {
      isReconnecting = false;
      if (event.job) await ctx.stdout.write(paintAll(outputLines(event.job.lines, event.job.omitted), false));
      const text = lineOf(event);
      if (text === null) return omitted.hold(() => print(eventText(event)));
      omitted.drop();
      await print(text);
    },
    reconnecting: (why) => {
      if (isReconnecting) return;
      isReconnecting = true;
      const warn = (): Promise<void> => ctx.stderr.write(paintAll([line(`looking for the leader: ${why}`)], false));
      omitted.drop();
      if (verbose) void warn();
      else omitted.hold(warn);
    },
  }).finally(omitted.drop);
};

const showLive: Show = async (ctx, session, request, signal) => {
  const { createLiveScreen } = await import('./live-screen.ts');
  const screen = createLiveScreen(ctx.stdout, wantsColor(ctx));
  const ended = new AbortController();
  let view: View = { ...startView(request.updateId, request.record, ctx.clock.nowMs()), startedMs: request.startedMs };
  const draw = (): Promise<void> =>
    screen.draw(viewLines(view, ctx.clock.nowMs(), ctx.stdout.rows() - 1, ctx.stdout.columns()));
  const observer: Observer = {
    event: async (event) => {
      view = applyEvent(view, event, ctx.clock.nowMs());
    },
    reconnecting: (why) => {
      view = applyDisconnect(view, why, ctx.clock.nowMs());
    },
  };
  const repaint = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      await draw();
      await ctx.clock.sleep(redrawMs, ended.signal);
    }
  };
  const refresh = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      // Progress comes from the events. The status adds quorum and leader, so a failed poll does no harm.
      const status = await session.control.status().catch(() => null);
      if (status && !ended.signal.aborted) view = applyStatus(view, status, ctx.clock.nowMs());
      await ctx.clock.sleep(statusEveryMs, ended.signal);
    }
  };
  const painting = repaint();
  const refreshing = refresh();
  const followed = await followUpdate(ctx, session, request.updateId, request.after, signal, observer);
  ended.abort();
  await painting;
  // The last status call may hang on a lost connection. Its deadline ends it, so it is not awaited.
  void refreshing;
  if (followed.kind === 'ended') view = applyRecord(view, followed.record, ctx.clock.nowMs());
  await draw();
  await screen.end();
  return followed;
};
