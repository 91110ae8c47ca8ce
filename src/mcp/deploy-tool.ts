/**
 * deploy, rollback and restart: plan a deployment, start it once the client confirms the plan (docs/internals/adr/0017),
 * and follow it.
 */
import type { CallToolResult } from '@modelcontextprotocol/server';
import type { z } from 'zod';
import { planDeployment } from '../client/rollout-flow.ts';
import { unstartedDeployReport } from '../client/services/result.ts';
import { uploadService } from '../client/services/upload.ts';
import type { DeployOptions, DeployRequest } from '../deploy/service-api.ts';
import { ClusterError } from '../errors.ts';
import type { Progress } from './progress.ts';
import { runRolloutTool, type ToolCall } from './rollout-tool.ts';
import type { deployInput, restartInput } from './service-schemas.ts';

/** The input of each tool is a subset. */
type Input = z.infer<typeof deployInput> & Pick<z.infer<typeof restartInput>, 'process'>;
type Action = 'deploy' | 'rollback' | 'restart';

interface Target {
  service: string;
  release: string | undefined;
  bytesTransferred: number;
  notes: readonly string[];
}

export function runDeployment(call: ToolCall, action: Action, input: Input): Promise<CallToolResult> {
  return runRolloutTool(call, input, async (progress) => {
    // Packing and uploading a large release can outlast a client's timeout.
    progress.whenQuiet(() => 'preparing the deployment');
    const { service, release, bytesTransferred, notes } = await resolveTarget(call, action, input, progress);
    const request: DeployRequest = { service, action, options: optionsOf(input), by: `mcp:${call.ctx.user}` };
    if (release !== undefined) request.release = release;
    if (input.plan !== undefined) request.planHash = input.plan;
    const planned = await planDeployment(call.session, request, { notes });
    const { target, planHash } = planned.plan;
    const { canary, canarySeconds, onFailure, again, answer, process } = input;
    const options = { canary, canarySeconds, onFailure, again, answer, process };
    // Name the release by its hash, so that the second call deploys the reviewed files and uploads nothing.
    const confirmed = {
      service,
      ...(action !== 'restart' && { release: target.buildHash }),
      ...options,
      plan: planHash,
    };
    return {
      planned,
      noun: action === 'restart' ? 'a restart' : 'a deployment',
      pushedBytes: bytesTransferred,
      unstartedReport: (elapsedMs) => unstartedDeployReport(request, planned.plan, bytesTransferred, elapsedMs),
      next: `${action} ${JSON.stringify(confirmed)}`,
    };
  });
}

function optionsOf({ canary, canarySeconds, onFailure, again, answer, process }: Input): DeployOptions {
  return {
    ...(canary ? { canary } : {}),
    ...(canarySeconds ? { canary: true, canaryMs: canarySeconds * 1_000 } : {}),
    ...(onFailure ? { onFailure } : {}),
    ...(again ? { again } : {}),
    ...(answer ? { answer } : {}),
    ...(process ? { process } : {}),
  };
}

/** Uploads the release if the input has a path. There is no default path: clients start this server in any directory. */
async function resolveTarget(
  { ctx, session }: ToolCall,
  action: Action,
  input: Input,
  progress: Progress,
): Promise<Target> {
  const { path, version, manifest, env, service, release } = input;
  if (path !== undefined && service === undefined && release === undefined) {
    const source = { path, version, manifest, environment: env };
    const uploaded = await uploadService(ctx, session, source, progress.send, progress.meter);
    return { ...uploaded, release: uploaded.buildHash };
  }
  const isNamed = service !== undefined && (release !== undefined || action !== 'deploy' || input.answer !== undefined);
  if (isNamed && [path, version, manifest, env].every((given) => given === undefined))
    return { service, release, bytesTransferred: 0, notes: [] };
  throw new ClusterError('usage', 'cannot tell what to deploy', {
    seen: Object.keys(input).join(', ') || 'no arguments',
    wanted: 'either `path` with an optional `version`, `manifest` and `env`, or `service` with `release` or `answer`',
    next: 'call deploy {"path":"DIRECTORY"}; the manifest there names the service',
  });
}
