/** initiate_rolling_update: plan, start and follow an update, with progress per step per node. */
import type { CallToolResult, ServerContext } from '@modelcontextprotocol/server';
import type { z } from 'zod';
import type { Context } from '../client/context.ts';
import { exitOfRecord } from '../client/exit-codes.ts';
import { reportLines } from '../client/render/report.ts';
import { line } from '../client/render/text.ts';
import { planLines } from '../client/render/update-plan.ts';
import { refusedReport, reportOf, type UpdateReport } from '../client/report.ts';
import type { Session } from '../client/session.ts';
import { ensureReleaseOnLeader } from '../client/update-flow.ts';
import type { StartRequest } from '../cluster/control/control-api.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import type { UpdatePlan } from '../cluster/update/request.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { followStarted } from './follow-started.ts';
import { createProgress } from './progress.ts';
import { toolResult } from './results.ts';
import type { updateInput } from './schemas.ts';

type Input = z.infer<typeof updateInput>;

export async function initiateRollingUpdate(
  ctx: Context,
  session: Session,
  input: Input,
  request: ServerContext,
): Promise<CallToolResult> {
  const startedMs = ctx.clock.nowMs();
  const progress = createProgress(ctx.clock, request);
  try {
    const target = await ensureReleaseOnLeader(ctx, session, input.release, (text) => progress.send(text));
    const start: StartRequest = { by: `mcp:${ctx.user}` };
    if (target.buildHash) start.buildHash = target.buildHash;
    if (input.plan) start.planHash = input.plan;
    const plan = await session.control.plan(start);
    const elapsedMs = (): number => ctx.clock.nowMs() - startedMs;
    if (input.dryRun) return dryRunResult(plan, target.bytesTransferred, elapsedMs());
    if (plan.refusals.length > 0) return refusedResult(plan, target.bytesTransferred, elapsedMs());
    if (!input.plan) return planFirstResult(plan, input, target.bytesTransferred, elapsedMs());
    if (request.mcpReq.signal.aborted) throw new ClusterError('usage', 'the call was cancelled: nothing was started');
    const record = await startOrRefuse(session, start);
    return await followStarted({ ctx, session, request }, progress, record, {
      running: () => runningOutput(plan, record, elapsedMs()),
      ended: (ended) => endedResult(ended, plan, target.bytesTransferred, elapsedMs()),
    });
  } finally {
    progress.end();
  }
}

function endedResult(record: UpdateRecord, plan: UpdatePlan | null, bytes: number, elapsedMs: number): CallToolResult {
  const report = reportOf(record, bytes, elapsedMs);
  return toolResult(reportLines(report), outputOf(report, plan, false), exitOfRecord(record) !== 0);
}

/** The result of a finished update, for a client that did not wait for it. */
export const endedUpdate = (record: UpdateRecord): CallToolResult =>
  endedResult(record, null, 0, Date.parse(record.endedAt) - Date.parse(record.startedAt));

const runningOutput = (plan: UpdatePlan, record: UpdateRecord, elapsedMs: number): object => ({
  ...outputOf({ ...reportOf(record, 0, elapsedMs), outcome: null }, plan, false),
  running: true,
});

async function startOrRefuse(session: Session, start: StartRequest): Promise<UpdateRecord> {
  try {
    return await session.control.start(start);
  } catch (thrown) {
    const error = asClusterError(thrown);
    if (error.code !== 'update-running' || error.detail.next) throw error;
    const next = 'call cluster_status to see the running update; wait for it, or call pause_update or abort_update';
    throw new ClusterError(error.code, error.message, { ...error.detail, next }, error);
  }
}

function dryRunResult(plan: UpdatePlan, bytes: number, elapsedMs: number): CallToolResult {
  const report = { ...refusedReport(plan, bytes, elapsedMs), outcome: null };
  return toolResult(planLines(plan), outputOf(report, plan, true));
}

/** An update starts only from a reviewed plan (docs/internals/adr/0017). The client confirms the plan by sending its hash. */
function planFirstResult(plan: UpdatePlan, { release }: Input, bytes: number, elapsedMs: number): CallToolResult {
  // Name the release by its hash, so that the second call does not push it again.
  const again = { ...(release ? { release: plan.target.buildHash } : {}), plan: plan.planHash };
  const next = `initiate_rolling_update ${JSON.stringify(again)}`;
  const report = { ...refusedReport(plan, bytes, elapsedMs), outcome: null };
  const message = line(`Nothing was started: an update requires a confirmed plan. To run this one: ${next}`);
  return toolResult([...planLines(plan), [], message], { ...outputOf(report, plan, true), next });
}

function refusedResult(plan: UpdatePlan, bytes: number, elapsedMs: number): CallToolResult {
  return toolResult(planLines(plan), outputOf(refusedReport(plan, bytes, elapsedMs), plan, false), true);
}

/** Builds the output. The SDK validates it against `updateOutput`. */
function outputOf(report: UpdateReport, plan: UpdatePlan | null, dryRun: boolean): object {
  const { outcome, updateId, nodes, raftLeaderChanges, bytesTransferred, elapsedMs, failure, operatorMust } = report;
  const rest = { nodes, raftLeaderChanges, bytesTransferred, elapsedMs, failure, operatorMust };
  return { dryRun, plan, outcome, updateId, running: false, ...rest };
}
