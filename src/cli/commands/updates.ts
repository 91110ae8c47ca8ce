/** `claudecluster updates …`. `deployments …` runs the same code. */

import { writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { checkServiceName, serviceOfId } from '../../base/service-names.ts';
import {
  type Context,
  type GlobalOptions,
  jsonLine,
  printLines,
  printResult,
  withSession,
} from '../../client/context.ts';
import { parseCount } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import {
  failureLines,
  markInterrupted,
  nodesTable,
  recordHead,
  reportLines,
  updatesTable,
} from '../../client/render/report.ts';
import { type Line, line } from '../../client/render/text.ts';
import { reportOf } from '../../client/report.ts';
import { deploymentOf, updateToControl, updateToShow } from '../../client/select-update.ts';
import { historyOf } from '../../client/services/history.ts';
import { waitText } from '../../client/services/progress.ts';
import { deployReportOf } from '../../client/services/result.ts';
import { deployResultLines } from '../../client/services/result-text.ts';
import { deploymentsTable } from '../../client/services/service-text.ts';
import type { Session } from '../../client/session.ts';
import { showProgress, verboseHelp, watchCommand } from '../../client/show-progress.ts';
import type { ControlAction } from '../../cluster/control/control-api.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { ClusterError } from '../../errors.ts';
import type { CliCommand } from '../register.ts';
import { type Register, withGlobals } from '../register.ts';

export interface ServiceOptions extends GlobalOptions {
  service?: string;
}
export interface ListOptions extends ServiceOptions {
  limit?: string;
}
interface WatchOptions extends ServiceOptions {
  from?: string;
  verbose?: boolean;
}
interface ReportOptions extends ServiceOptions {
  html?: string;
  svg?: string;
}
interface ControlOptions extends ServiceOptions {
  why?: string;
}

const actions: Record<ControlAction, string> = {
  pause: 'pause before the next node; a node on trial finishes first',
  resume: 'resume a paused update',
  abort: 'stop now: a node on trial rolls back, and updated nodes keep the new release',
  revert: 'return the updated nodes to their previous releases, in reverse order',
};

function withService(command: CliCommand): CliCommand {
  return withGlobals(command).option(
    '--service <name>',
    "use this service's deployments (default: updates of claudecluster itself)",
  );
}

export function withReportFlags(command: CliCommand): CliCommand {
  return command
    .option('--html <file>', 'write a self-contained HTML page (default: ./update-ID.html)')
    .option('--svg <file>', 'write only the timeline chart (default: none)');
}

export function withWatchFlags(command: CliCommand): CliCommand {
  return command
    .option('--from <number>', 'show only events after this event number (default 0)')
    .option('--verbose', `${verboseHelp} (default: short progress)`);
}

export const register: Register = (program) => {
  const updates = program
    .command('updates')
    .description('list, inspect, watch and control updates, reboots and deployments');
  withService(updates.command('list'))
    .description('list updates, newest first')
    .option('--limit <count>', 'maximum number of updates (default 20)')
    .examples(
      'claudecluster updates list',
      'claudecluster updates list --service shop',
      'claudecluster updates list --limit 5 --json',
    )
    .runs(list, '');
  withService(updates.command('show'))
    .description('show an update: its state, the step durations of each node, and any failure')
    .argument('[ID]', 'an ID from `updates list`; required without --service')
    .examples('claudecluster updates show u-3f9c0a51', 'claudecluster updates show u-3f9c0a51 --json')
    .runs(show, '');
  withReportFlags(withService(updates.command('report')))
    .description('write a timeline report of an update, for a post-mortem or a change ticket')
    .argument('[ID]', 'default: the running update, or else the latest one')
    .examples('claudecluster updates report u-3f9c0a51 --html incident.html', 'claudecluster updates report --json')
    .runs(report);
  withWatchFlags(withService(updates.command('watch')))
    .description('show the progress of an update until it ends')
    .argument('[ID]', 'default: the running update, or else the latest one')
    .examples('claudecluster updates watch', 'claudecluster updates watch u-3f9c0a51 --from 12 --json')
    .runs(watch);
  for (const [action, help] of Object.entries(actions) as [ControlAction, string][]) {
    withService(updates.command(action))
      .description(help)
      .argument('[ID]', 'default: the running update')
      .option('--why <text>', 'the reason, recorded with the update (default: none)')
      .examples(
        `claudecluster updates ${action}`,
        `claudecluster updates ${action} --service shop`,
        `claudecluster updates ${action} --why 'maintenance'`,
      )
      .runs(requestAction(action));
  }
};

/** The given ID, or the running or latest deployment of `--service`. Null if neither is given. */
async function namedId(session: Session, id: string | undefined, { service }: ServiceOptions): Promise<string | null> {
  if (service === undefined) return id || null;
  if (!id) return deploymentOf(session, service);
  if (serviceOfId(id) === service) return id;
  throw new ClusterError('usage', `${id} is not a deployment of ${service}`, {
    next: 'pass either an ID or --service',
  });
}

export async function list(ctx: Context, options: ListOptions): Promise<ExitCode> {
  const limit = parseCount(options.limit ?? '20', '--limit');
  return withSession(ctx, options, async (session) => {
    if (options.service !== undefined) {
      const service = await session.services.show(checkServiceName(options.service));
      const table = deploymentsTable(historyOf(service).slice(0, limit));
      return printResult(ctx, options, service.deployments.slice(0, limit), table);
    }
    const rows = await session.control.listUpdates(limit);
    return printResult(ctx, options, rows, updatesTable(rows));
  });
}

export async function show(ctx: Context, id: string | undefined, options: ServiceOptions): Promise<ExitCode> {
  if (id === undefined && options.service === undefined) {
    throw new ClusterError('usage', "missing required argument 'ID'", { next: 'claudecluster updates --help' });
  }
  return withSession(ctx, options, async (session) => {
    const record = await session.control.getUpdate((await namedId(session, id, options)) ?? '');
    if (options.json) await jsonLine(ctx, record);
    else await printLines(ctx, [...recordHead(record), [], ...recordBody(record)]);
    return exit.done;
  });
}

function recordBody(record: UpdateRecord): Line[] {
  if (!record.deployment) return reportLines(reportOf(record, 0, 0));
  // The result has the output of a failed job already.
  const failure = record.failure && record.failure.kind !== 'job' ? [[], ...failureLines(record.failure)] : [];
  const wait = record.waiting && record.outcome === null ? [line(waitText(record, record.waiting))] : [];
  const nodes = nodesTable(markInterrupted(deployReportOf(record, 0, 0).nodes, record), line('-'));
  return [...deployResultLines(record), ...wait, [], ...nodes, ...failure];
}

export async function report(ctx: Context, id: string | undefined, options: ReportOptions): Promise<ExitCode> {
  const [{ readUpdateEvents, timelineOf }, { renderMarkup }, { timelineChart }, { reportPage, reportTitle }] =
    await Promise.all([
      import('../../client/timeline/timeline.ts'),
      import('../../client/render/html.ts'),
      import('../../client/timeline/chart.ts'),
      import('../../client/timeline/report-page.ts'),
    ]);
  return withSession(ctx, options, async (session) => {
    const next = 'start one with: claudecluster update DIST';
    const updateId =
      (await namedId(session, id, options)) ?? (await updateToShow(session, 'there is no update to report on', next));
    const record = await session.control.getUpdate(updateId);
    const events = await readUpdateEvents(session, record);
    const timeline = timelineOf(record, events);
    const finalReport = (record.deployment ? deployReportOf : reportOf)(record, 0, timeline.totalMs);
    if (options.json) await jsonLine(ctx, { ...finalReport, timeline });
    const files: [string, string][] = [];
    if (options.svg !== undefined)
      files.push([options.svg, renderMarkup(timelineChart(timeline, reportTitle(record)))]);
    if (options.html !== undefined || (files.length === 0 && !options.json)) {
      const page = reportPage({ record, events, timeline, report: finalReport });
      files.push([options.html ?? `update-${updateId}.html`, page]);
    }
    for (const [file, text] of files) {
      const path = resolve(ctx.cwd, file);
      writeOut(path, text);
      if (!options.json) await ctx.stdout.write(`${path}\n`);
    }
    return exit.done;
  });
}

function writeOut(path: string, text: string): void {
  try {
    writeFileSync(path, text);
  } catch (cause) {
    throw new ClusterError('usage', `cannot write ${path}`, { seen: (cause as Error).message }, cause);
  }
}

export async function watch(ctx: Context, id: string | undefined, options: WatchOptions): Promise<ExitCode> {
  const after = parseCount(options.from ?? '0', '--from', 0);
  const startedMs = ctx.clock.nowMs();
  return withSession(ctx, options, async (session) => {
    const updateId =
      (await namedId(session, id, options)) ??
      (await updateToShow(session, 'there is no update to watch', 'start one with: claudecluster update DIST'));
    const record = await session.control.getUpdate(updateId);
    const { json, verbose } = options;
    return showProgress(ctx, session, { record, after, pushedBytes: 0, startedMs, json, verbose });
  });
}

export function requestAction(action: ControlAction) {
  return (ctx: Context, id: string | undefined, options: ControlOptions): Promise<ExitCode> =>
    withSession(ctx, options, async (session) => {
      const next = `claudecluster updates list shows finished updates; for a deployment: claudecluster deployments ${action} NAME`;
      const updateId = (await namedId(session, id, options)) ?? (await updateToControl(session, action, next));
      const record = await session.control.controlUpdate(updateId, action, ctx.user, options.why ?? '');
      const subject = record.deployment ? `the deployment of ${record.service}` : record.id;
      const text = `${action} requested for ${subject} (${record.state}). Watch it: ${watchCommand(record)}`;
      return printResult(ctx, options, record, [line(text)]);
    });
}
