/** deploy and rollback: plan a deployment, start it once the client confirms the plan (docs/internals/adr/0017), and follow it. */
import type { CallToolResult } from '@modelcontextprotocol/server';
import type { z } from 'zod';
import { exit, exitOfRecord } from '../client/exit-codes.ts';
import { line } from '../client/render/text.ts';
import { deployPlanLines } from '../client/services/plan-text.ts';
import { type ShownPlan, shownPlan } from '../client/services/presented-plan.ts';
import { deployReportOf, unstartedDeployReport } from '../client/services/result.ts';
import { deployResultLines } from '../client/services/result-text.ts';
import { uploadService } from '../client/services/upload.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import type { DeployOptions, DeployPlan, DeployRequest } from '../deploy/service-api.ts';
import { ClusterError } from '../errors.ts';
import { followStarted, type ToolCall } from './follow-started.ts';
import { createProgress, type Progress } from './progress.ts';
import { toolResult } from './results.ts';
import type { deployInput } from './service-schemas.ts';

/** The input of rollback is a subset. */
type Input = z.infer<typeof deployInput>;
type Action = 'deploy' | 'rollback';

interface Target {
  service: string;
  release: string | undefined;
  bytesTransferred: number;
  notes: readonly string[];
}

export async function runDeployment(call: ToolCall, action: Action, input: Input): Promise<CallToolResult> {
  const { ctx, session, request } = call;
  const startedMs = ctx.clock.nowMs();
  const elapsedMs = (): number => ctx.clock.nowMs() - startedMs;
  const progress = createProgress(ctx.clock, request);
  try {
    // Packing and uploading a large release can outlast a client's timeout.
    progress.whenQuiet(() => 'preparing the deployment');
    const { service, release, bytesTransferred: bytes, notes } = await resolveTarget(call, action, input, progress);
    const start: DeployRequest = { service, action, options: optionsOf(input), by: `mcp:${ctx.user}` };
    if (release !== undefined) start.release = release;
    if (input.plan !== undefined) start.planHash = input.plan;
    const planned = shownPlan(await session.services.plan(start));
    const plan = { ...planned, notes: [...notes, ...planned.notes] };
    if (input.dryRun || input.plan === undefined || plan.refusals.length > 0 || plan.unchanged) {
      const report = { ...unstartedDeployReport(start, plan, bytes, elapsedMs()), commandMs: elapsedMs() };
      return planResult(plan, start, input, report);
    }
    if (request.mcpReq.signal.aborted) throw new ClusterError('usage', 'the call was cancelled: nothing was started');
    const record = await session.services.start(start);
    return await followStarted(call, progress, record, {
      running: () => ({
        ...deployReportOf(record, bytes, elapsedMs()),
        commandMs: elapsedMs(),
        outcome: null,
        dryRun: false,
        plan,
        running: true,
      }),
      ended: (ended) => endedResult(ended, plan, bytes, elapsedMs()),
    });
  } finally {
    progress.end();
  }
}

function optionsOf({ canary, canarySeconds, onFailure, again, answer }: Input): DeployOptions {
  return {
    ...(canary ? { canary } : {}),
    ...(canarySeconds ? { canary: true, canaryMs: canarySeconds * 1_000 } : {}),
    ...(onFailure ? { onFailure } : {}),
    ...(again ? { again } : {}),
    ...(answer ? { answer } : {}),
  };
}

/** Uploads the release if the input has a path. There is no default path: clients start this server in any directory. */
async function resolveTarget(
  { ctx, session }: ToolCall,
  action: Action,
  input: Input,
  progress: Progress,
): Promise<Target> {
  const { path, version, manifest, service, release } = input;
  if (path !== undefined && service === undefined && release === undefined) {
    const uploaded = await uploadService(ctx, session, { path, version, manifest }, progress.send, progress.meter);
    return { ...uploaded, release: uploaded.buildHash };
  }
  const isNamed =
    service !== undefined && (release !== undefined || action === 'rollback' || input.answer !== undefined);
  if (isNamed && path === undefined && version === undefined && manifest === undefined)
    return { service, release, bytesTransferred: 0, notes: [] };
  throw new ClusterError('usage', 'cannot tell what to deploy', {
    seen: Object.keys(input).join(', ') || 'no arguments',
    wanted: 'either `path` with an optional `version` and `manifest`, or `service` with `release` or `answer`',
    next: 'call deploy {"path":"DIRECTORY"}; the manifest there names the service',
  });
}

function planResult(plan: ShownPlan, start: DeployRequest, input: Input, report: object): CallToolResult {
  const { dryRun: isDryRun = false, canary, canarySeconds, onFailure, again, answer } = input;
  const rows = deployPlanLines(plan, { detailed: true, options: start.options });
  const output = { ...report, plan, running: false };
  const planOnly = { ...output, outcome: null, dryRun: true };
  if (plan.refusals.length > 0 || plan.unchanged)
    return toolResult(rows, isDryRun ? planOnly : { ...output, dryRun: false }, !isDryRun && !plan.unchanged);
  // Name the release by its hash, so that the second call deploys the reviewed files and uploads nothing.
  const confirmed = {
    service: start.service,
    release: plan.target.buildHash,
    canary,
    canarySeconds,
    onFailure,
    again,
    answer,
    plan: plan.planHash,
  };
  const next = `${start.action} ${JSON.stringify(confirmed)}`;
  const message = line(`Nothing was started: a deployment requires a confirmed plan. To run this one: ${next}`);
  return toolResult([...rows, [], message], { ...planOnly, next });
}

/** `plan` is null if another call began the deployment. */
function endedResult(record: UpdateRecord, plan: DeployPlan | null, bytes: number, elapsedMs: number): CallToolResult {
  const time = plan === null ? {} : { commandMs: elapsedMs };
  const output = { ...deployReportOf(record, bytes, elapsedMs), ...time, dryRun: false, plan, running: false };
  return toolResult(deployResultLines(record, time), output, exitOfRecord(record) !== exit.done);
}

/** The result of a finished deployment, for a client that did not wait for it. */
export const endedDeployment = (record: UpdateRecord): CallToolResult =>
  endedResult(record, null, 0, Date.parse(record.endedAt) - Date.parse(record.startedAt));
