/**
 * Shows an update or a deployment until it ends: as a live view on a terminal, as a log elsewhere or with `--verbose`,
 * or as JSON lines.
 */
import type { UpdateRecord } from '../cluster/update/record.ts';
import { type Context, jsonLine, printLines, printRemark, wantsColor } from './context.ts';
import { formatDuration } from './duration.ts';
import { type ExitCode, exit, exitOfRecord } from './exit-codes.ts';
import { type Followed, followUpdate, type Observer } from './follow.ts';
import {
  applyDisconnect,
  applyEvent,
  applyRecord,
  applyStatus,
  eventText,
  redrawMs,
  startView,
  type View,
  viewLines,
} from './live-view.ts';
import { besideDisplay, createMeter, displayOnStderr } from './meter.ts';
import { createHeldLine, createProgressLog } from './progress-log.ts';
import { reportLines } from './render/report.ts';
import { line, paintAll } from './render/text.ts';
import { reportOf } from './report.ts';
import { outputLines } from './services/job-text.ts';
import { createHostsView, type HostsView } from './services/progress.ts';
import { type BuildReport, deployReportOf, withDroppedTasks } from './services/result.ts';
import { allNotes, type NoteFilter, unseenLines, unseenReport } from './services/shown-notes.ts';
import { withStaging } from './services/staging.ts';
import { withStartOutput } from './services/start-output.ts';
import type { Session } from './session.ts';

interface FollowRequest {
  record: UpdateRecord;
  /** The number of the last event that the user has seen. */
  after: number;
  /** Bytes that were pushed to the leader before. */
  pushedBytes: number;
  startedMs: number;
  json?: boolean | undefined;
  /** Prints every event and every reconnect. It has no effect on JSON. */
  verbose?: boolean | undefined;
  /** Returns the time of the whole command, if that command began the deployment. */
  commandMs?(): number;
  /** The build that preceded the deployment. */
  build?: BuildReport | undefined;
  /** Default: all notes of the result appear. */
  noteFilter?: NoteFilter | undefined;
  /** Receives the final record of a deployment, and the time that its report names. */
  onEnded?(record: UpdateRecord, commandMs: number | undefined): void;
}

export const verboseHelp = 'print every step, wait and reconnect on its own line';

const statusEveryMs = 1000;

/** Shows the progress and then the result. Returns the exit code. An interrupt ends only the view. */
export async function showProgress(ctx: Context, session: Session, request: FollowRequest): Promise<ExitCode> {
  const { record, after, pushedBytes, startedMs, json, build, noteFilter = allNotes } = request;
  const signal = ctx.interrupts();
  const hosts = record.deployment ? createHostsView(ctx, session, request) : null;
  // After the last event, waiting for another one would never end.
  const isOver = record.outcome !== null && after >= record.lastEvent;
  const followed: Followed = isOver ? { kind: 'ended', record } : await show(ctx, session, request, signal, hosts);
  // The connection is fine: an operator is needed, and the error says what to do.
  if (followed.kind === 'lost' && followed.why.code === 'operator-needed') throw followed.why;
  if (followed.kind !== 'ended') return reportDetached(ctx, request, followed);
  const elapsedMs = ctx.clock.nowMs() - startedMs;
  if (hosts === null) {
    const report = reportOf(followed.record, pushedBytes, elapsedMs);
    await (json ? jsonLine(ctx, report) : printLines(ctx, [[], ...reportLines(report)]));
    return exitOfRecord(followed.record);
  }
  const explained =
    record.outcome === null ? await withStartOutput(session, followed.record, elapsedMs) : followed.record;
  const ended = withDroppedTasks(explained, record);
  // The current health says nothing about a deployment that ended earlier. The result is complete without it.
  const now = !json && record.outcome === null ? await session.services.show(ended.service).catch(() => null) : null;
  const commandMs = request.commandMs?.();
  request.onEnded?.(ended, commandMs);
  if (json) {
    const report = unseenReport(noteFilter, deployReportOf(ended, pushedBytes, elapsedMs));
    await jsonLine(ctx, { ...report, commandMs, build });
  } else {
    const lines = hosts.remainingLines(ended, { now, commandMs, buildMs: build?.durationMs });
    await printLines(ctx, unseenLines(noteFilter, ended.outcome, lines));
  }
  return exitOfRecord(ended);
}

function show(
  ctx: Context,
  session: Session,
  request: FollowRequest,
  signal: AbortSignal,
  hosts: HostsView | null,
): Promise<Followed> {
  const { record, json, verbose } = request;
  const showEvents = json ? showJson : verbose || !ctx.stdout.isTty ? showLog : showLive;
  if (hosts === null) return showEvents(ctx, session, request, signal);
  if (!json && !verbose) return hosts.show(signal);
  const display = displayOnStderr(ctx, verbose);
  const metered = withStaging(session, record, createMeter(ctx.clock, display));
  return showEvents(besideDisplay(ctx, display), metered, request, signal);
}

/** The command that watches this update or deployment. */
export const watchCommand = ({ id, deployment }: UpdateRecord): string =>
  `claudecluster ${deployment ? 'deployments' : 'updates'} watch ${id}`;

/** Says how to watch or stop what continues in the cluster. */
async function reportDetached(
  ctx: Context,
  { record, json }: FollowRequest,
  followed: Exclude<Followed, { kind: 'ended' }>,
): Promise<ExitCode> {
  const { id, deployment } = record;
  const { lastEvent } = followed;
  const next = `${watchCommand(record)} --from ${lastEvent}`;
  const why = followed.kind === 'lost' ? followed.why.message : 'you stopped watching';
  if (json) {
    const { service, action, target } = deployReportOf(record, 0, 0);
    const known = deployment && { service, action, target, nodes: [] };
    await jsonLine(ctx, { ...known, outcome: null, updateId: id, lastEvent, why, next });
  }
  const [subject, abort] = deployment
    ? [`deployment of ${record.service}`, `deployments abort ${id}`]
    : [record.reboot ? 'reboot' : 'update', 'updates abort'];
  await printRemark(ctx, `${why}: the ${subject} continues in the cluster.`);
  await printRemark(ctx, `  watch it:  ${next}`);
  await printRemark(ctx, `  stop it:   claudecluster ${abort}   (or pause${record.reboot ? '' : ', revert'})`);
  return exit.detached;
}

type Show = (ctx: Context, session: Session, request: FollowRequest, signal: AbortSignal) => Promise<Followed>;

const showJson: Show = (ctx, session, { record, after }, signal) =>
  followUpdate(ctx, session, record, after, signal, {
    event: (event) => jsonLine(ctx, { event }),
    reconnecting: () => undefined,
  });

const showLog: Show = (ctx, session, { after, record, startedMs, verbose }, signal) => {
  const lineOf = verbose ? eventText : createProgressLog(record, after);
  const omitted = createHeldLine(ctx.clock);
  const print = (text: string): Promise<void> => {
    const elapsed = formatDuration(ctx.clock.nowMs() - startedMs).padStart(8);
    return printLines(ctx, [line(`${elapsed}  ${text}`)]);
  };
  let isReconnecting = false;
  return followUpdate(ctx, session, record, after, signal, {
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
      const doing = record.reboot ? 'waiting for the cluster to respond again' : 'looking for the leader';
      const warn = (): Promise<void> => printRemark(ctx, `${doing}: ${why}`);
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
  let view: View = { ...startView(request.record.id, request.record, ctx.clock.nowMs()), startedMs: request.startedMs };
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
  const followed = await followUpdate(ctx, session, request.record, request.after, signal, observer);
  ended.abort();
  await painting;
  // The last status call may hang on a lost connection. Its deadline ends it, so it is not awaited.
  void refreshing;
  if (followed.kind === 'ended') view = applyRecord(view, followed.record, ctx.clock.nowMs());
  await draw();
  await screen.end();
  return followed;
};
