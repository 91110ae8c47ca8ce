/**
 * Runs an update or a deployment for a tool. The client confirms a plan by sending its hash in a second call, which
 * is answered with a task, or with progress until the end.
 */
import type { CallToolResult, ServerContext } from '@modelcontextprotocol/server';
import type { Context } from '../client/context.ts';
import { exit, exitOfRecord } from '../client/exit-codes.ts';
import { reportLines } from '../client/render/report.ts';
import { line } from '../client/render/text.ts';
import { durationMs, reportOf, type UpdateReport } from '../client/report.ts';
import { type Planned, type RolloutPlan, runRollout } from '../client/rollout-flow.ts';
import { type BuildReport, type DeployReport, deployReportOf } from '../client/services/result.ts';
import { deployResultLines } from '../client/services/result-text.ts';
import { allNotes, type NoteFilter, unseenLines, unseenReport } from '../client/services/shown-notes.ts';
import type { Session } from '../client/session.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import { ClusterError } from '../errors.ts';
import { createProgress, followWithProgress, type Progress } from './progress.ts';
import { afterProxies, nameOf, toolResult } from './results.ts';
import { acceptsTasks, asTask } from './tasks.ts';

export interface ToolCall {
  ctx: Context;
  session: Session;
  request: ServerContext;
  /** `mcp --yes` covers this call, so it needs no `plan`. */
  isConfirmed?: boolean;
}

/** What differs between the tools. */
interface PlannedCall {
  planned: Planned<RolloutPlan>;
  /** With its article. */
  noun: string;
  pushedBytes: number;
  build?: BuildReport | undefined;
  /** Default: all notes appear. */
  noteFilter?: NoteFilter | undefined;
  unstartedReport(elapsedMs: number): UpdateReport;
  /** The call that runs the plan, or null to offer none. */
  next: string | null;
}

export async function runRolloutTool(
  call: ToolCall,
  input: { dryRun?: boolean | undefined; plan?: string | undefined },
  pushAndPlan: (progress: Progress) => Promise<PlannedCall>,
): Promise<CallToolResult> {
  const { ctx, request } = call;
  const startedMs = ctx.clock.nowMs();
  const elapsedMs = (): number => ctx.clock.nowMs() - startedMs;
  const progress = createProgress(ctx.clock, request);
  try {
    const {
      planned,
      noun,
      pushedBytes,
      build,
      unstartedReport,
      next,
      noteFilter = allNotes,
    } = await pushAndPlan(progress);
    const { plan } = planned;
    return await runRollout(planned, input.dryRun === true, {
      async confirm() {
        if (input.plan === undefined && !call.isConfirmed) return 'none';
        if (request.mcpReq.signal.aborted)
          throw new ClusterError('usage', 'the call was cancelled: nothing was started');
        return 'in-advance';
      },
      async unstarted(why) {
        const rows = planned.lines(true);
        const output = outputOf(unstartedReport(elapsedMs()), plan, build);
        if (why === 'unchanged') await noteFilter.save('unchanged');
        if (why === 'refused' || why === 'unchanged') return toolResult(rows, output, why === 'refused');
        if (why === 'repaired') return toolResult(rows, output, plan.repair === 'failed');
        const planOnly = { ...output, outcome: null, dryRun: true };
        if (next === null || plan.refusals.length > 0 || plan.unchanged || plan.repair)
          return toolResult(rows, planOnly);
        const message = line(`Nothing was started: ${noun} requires a confirmed plan. To run this one: ${next}`);
        return toolResult([...rows, [], message], { ...planOnly, next });
      },
      async follow(record) {
        // A task outlives this call, as a deployment with --detach outlives its command.
        if (acceptsTasks(request)) await noteFilter.save('deployed');
        return follow(call, progress, record, {
          running() {
            const report = record.deployment
              ? deployReportOf(record, pushedBytes, elapsedMs())
              : reportOf(record, 0, elapsedMs());
            return { ...outputOf(report, plan, build), outcome: null, running: true };
          },
          async ended(ended) {
            const result = endedResult(ended, plan, pushedBytes, elapsedMs(), build, noteFilter);
            if (ended.outcome === 'committed') await noteFilter.save('deployed');
            return 'urls' in plan ? afterProxies(call, ended, result, request.mcpReq.signal, progress.meter) : result;
          },
        });
      },
    });
  } finally {
    progress.end();
  }
}

/** @param results builds the tool's output while the record is running, and its result once it has ended */
async function follow(
  { ctx, session, request }: ToolCall,
  progress: Progress,
  record: UpdateRecord,
  results: { running(): object; ended(record: UpdateRecord): Promise<CallToolResult> },
): Promise<CallToolResult> {
  const tools = `wait_update {"updateId":"${record.id}"} or get_update`;
  // This message lets a client find the record again if the call is interrupted.
  const started = `${nameOf(record)} started. It continues if this call is interrupted: follow it with ${tools}`;
  if (acceptsTasks(request)) return asTask(record, toolResult([line(started)], results.running()), ctx.clock.wallIso());
  await progress.send(started);
  const { followed } = await followWithProgress(ctx, session, record, 0, request.mcpReq.signal, progress);
  if (followed.kind === 'ended') return results.ended(followed.record);
  const why = followed.kind === 'stopped' ? 'the call was cancelled' : followed.why.message;
  const message =
    `${why}: stopped watching, but ${nameOf(record)} continues. ` +
    `Follow it with ${tools}; stop it with pause_update, abort_update or revert_update.`;
  // The protocol sends no result for a cancelled call, so also report it on stderr and as a log message.
  await ctx.stderr.write(`${message}\n`);
  await request.mcpReq.log('notice', message).catch(() => undefined);
  return toolResult([line(message)], results.running(), followed.kind === 'lost');
}

/** `plan` is null for a client that did not wait, and asks for the result in another call. */
export function endedResult(
  record: UpdateRecord,
  plan: RolloutPlan | null = null,
  pushedBytes = 0,
  elapsedMs = durationMs(record),
  build?: BuildReport,
  noteFilter = allNotes,
): CallToolResult {
  const report = record.deployment
    ? unseenReport(noteFilter, deployReportOf(record, pushedBytes, elapsedMs))
    : reportOf(record, pushedBytes, elapsedMs);
  const rows = record.deployment
    ? unseenLines(
        noteFilter,
        record.outcome,
        deployResultLines(record, { commandMs: elapsedMs, buildMs: build?.durationMs }),
      )
    : reportLines(report);
  return toolResult(rows, outputOf(report, plan, build), exitOfRecord(record) !== exit.done);
}

/** The SDK validates it against `updateOutput` or `deployOutput`. */
function outputOf(report: UpdateReport | DeployReport, plan: RolloutPlan | null, build?: BuildReport): object {
  const state = { dryRun: false, plan, running: false };
  if ('service' in report)
    return { ...report, ...(plan && { commandMs: report.elapsedMs }), ...(build && { build }), ...state };
  const { outcome, updateId, nodes, raftLeaderChanges, bytesTransferred, elapsedMs, failure, operatorMust } = report;
  return { ...state, outcome, updateId, nodes, raftLeaderChanges, bytesTransferred, elapsedMs, failure, operatorMust };
}
