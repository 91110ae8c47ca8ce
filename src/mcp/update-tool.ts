/** initiate_rolling_update: plan, start and follow an update, with progress per step per node. */
import type { CallToolResult } from '@modelcontextprotocol/server';
import type { z } from 'zod';
import type { McpRelease } from '../client/context.ts';
import { ensureReleaseOnLeader } from '../client/push.ts';
import { refusedReport } from '../client/report.ts';
import { planUpdate } from '../client/rollout-flow.ts';
import type { StartRequest } from '../cluster/control/control-api.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { runRolloutTool, type ToolCall } from './rollout-tool.ts';
import type { updateInput } from './schemas.ts';

export function initiateRollingUpdate(
  call: ToolCall,
  input: z.infer<ReturnType<typeof updateInput>>,
  local?: McpRelease,
): Promise<CallToolResult> {
  const { ctx, session } = call;
  const release = input.release ?? local?.dir;
  // The operator has confirmed one directory, and no release that the agent names.
  const isConfirmed = input.release === undefined && local?.isConfirmed === true;
  return runRolloutTool({ ...call, isConfirmed }, input, async (progress) => {
    const { buildHash, bytesTransferred } = await ensureReleaseOnLeader(ctx, session, release, progress.send);
    const request: StartRequest = { by: `mcp:${ctx.user}` };
    if (buildHash) request.buildHash = buildHash;
    if (input.plan) request.planHash = input.plan;
    const planned = await planUpdate(session, request);
    const { target, planHash } = planned.plan;
    // Name the release by its hash, so that the second call does not push it again.
    const confirmed = { ...(release ? { release: target.buildHash } : local && { release }), plan: planHash };
    return {
      planned: { ...planned, start: (only) => planned.start(only).catch(withAdvice) },
      noun: 'an update',
      pushedBytes: bytesTransferred,
      unstartedReport: (elapsedMs) => refusedReport(planned.plan, bytesTransferred, elapsedMs),
      next: input.dryRun ? null : `initiate_rolling_update ${JSON.stringify(confirmed)}`,
    };
  });
}

function withAdvice(thrown: unknown): never {
  const error = asClusterError(thrown);
  if (error.code !== 'update-running' || error.detail.next) throw error;
  const next = 'call cluster_status to see the running update; wait for it, or call pause_update or abort_update';
  throw new ClusterError(error.code, error.message, { ...error.detail, next }, error);
}
