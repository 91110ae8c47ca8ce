/**
 * deploy, rollback and restart: plan a deployment, start it once the client confirms the plan (design/rollouts.md),
 * and follow it.
 */
import type { CallToolResult } from '@modelcontextprotocol/server';
import type { z } from 'zod';
import { noMeter } from '../client/meter.ts';
import { clean } from '../client/render/text.ts';
import { planDeployment } from '../client/rollout-flow.ts';
import { type BuildReport, unstartedDeployReport } from '../client/services/result.ts';
import { type NoteFilter, recallNotes, withUnseenNotes } from '../client/services/shown-notes.ts';
import { deliverApplication, earlyNotes, packApplication, questionsTo } from '../client/services/upload.ts';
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
  build?: BuildReport | undefined;
  noteFilter?: NoteFilter | undefined;
}

/** The latest upload of each service. The call that confirms its plan packs nothing, but has the same notes. */
export type Uploads = Map<string, { release: string; notes: string[] }>;

interface DeployCall extends ToolCall {
  uploads?: Uploads;
}

export function runDeployment(call: DeployCall, action: Action, input: Input): Promise<CallToolResult> {
  return runRolloutTool(call, input, async (progress) => {
    // Packing and uploading a large release can outlast a client's timeout.
    progress.whenQuiet(() => 'preparing the deployment');
    const resolved = await resolveTarget(call, action, input, progress);
    const { service, release, bytesTransferred, notes, build, noteFilter } = resolved;
    const request: DeployRequest = { service, action, options: optionsOf(input), by: `mcp:${call.ctx.user}` };
    if (release !== undefined) request.release = release;
    if (input.plan !== undefined) request.planHash = input.plan;
    const view = { clock: call.ctx.clock, meter: progress.meter ?? noMeter, signal: call.request.mcpReq.signal };
    const planned = await planDeployment(call.session, request, { notes, noteFilter, ...view });
    const { target, planHash } = planned.plan;
    const { canary, canarySeconds, canaryShare, ignoreErrors, onFailure, again, answer, process } = input;
    const options = { canary, canarySeconds, canaryShare, ignoreErrors, onFailure, again, answer, process };
    const { acceptDowntime, membersChanged, skipSnapshot, skipRehearsal, acceptBreaking, takeDomain } = input;
    // Name the release by its hash, so that the second call deploys the reviewed files and uploads nothing.
    const confirmed = {
      service,
      ...(action !== 'restart' && { release: target.buildHash }),
      ...options,
      acceptDowntime,
      membersChanged,
      skipSnapshot,
      skipRehearsal,
      acceptBreaking,
      acceptEmptyData: input.acceptEmptyData,
      acceptHidden: input.acceptHidden,
      takeDomain,
      plan: planHash,
    };
    return {
      planned,
      noun: action === 'restart' ? 'a restart' : 'a deployment',
      pushedBytes: bytesTransferred,
      build,
      noteFilter,
      unstartedReport: (elapsedMs) => unstartedDeployReport(request, planned.plan, bytesTransferred, elapsedMs),
      next: `${action} ${JSON.stringify(confirmed)}`,
    };
  });
}

function optionsOf(input: Input): DeployOptions {
  const { canary, canarySeconds, canaryShare, ignoreErrors, onFailure, again, answer, process } = input;
  return {
    ...(canary || (canarySeconds && !canaryShare) ? { canary: true } : {}),
    ...(canarySeconds ? { canaryMs: canarySeconds * 1_000 } : {}),
    ...(canaryShare ? { canaryShare } : {}),
    ...(ignoreErrors ? { ignoreErrors } : {}),
    ...(input.acceptDowntime ? { acceptDowntime: true } : {}),
    ...(input.takeDomain ? { takeDomain: true } : {}),
    ...(input.membersChanged ? { membersChanged: true } : {}),
    ...(input.skipSnapshot ? { skipSnapshot: true } : {}),
    ...(input.skipRehearsal ? { skipRehearsal: true } : {}),
    ...(input.acceptBreaking ? { acceptBreaking: true } : {}),
    ...(input.acceptEmptyData ? { acceptEmptyData: true } : {}),
    ...(input.acceptHidden ? { acceptHidden: true } : {}),
    ...(onFailure ? { onFailure } : {}),
    ...(again ? { again } : {}),
    ...(answer ? { answer } : {}),
    ...(process ? { process } : {}),
  };
}

/** Uploads the release if the input has a path. There is no default path: clients start this server in any directory. */
async function resolveTarget(call: DeployCall, action: Action, input: Input, progress: Progress): Promise<Target> {
  const { path, version, manifest, env, image, rebuild, service, release } = input;
  if (path !== undefined && service === undefined && release === undefined) return upload(call, path, input, progress);
  const isNamed = service !== undefined && (release !== undefined || action !== 'deploy' || input.answer !== undefined);
  if (isNamed && [path, version, manifest, env, image].every((given) => given === undefined) && !rebuild)
    return {
      service,
      release,
      bytesTransferred: 0,
      notes: [],
      noteFilter: action === 'deploy' ? await resumeNotes(call, service, release) : undefined,
    };
  throw new ClusterError('usage', 'cannot tell what to deploy', {
    seen: Object.keys(input).join(', ') || 'no arguments',
    wanted:
      'either `path` with an optional `version`, `manifest`, `env`, `image` and `rebuild`, or `service` with `release` or `answer`',
    next: 'call deploy {"path":"DIRECTORY"}; the manifest there names the service',
  });
}

async function resumeNotes({ session, uploads }: DeployCall, service: string, release?: string): Promise<NoteFilter> {
  const filter = await recallNotes(session, service);
  const uploaded = uploads?.get(service);
  if (uploaded !== undefined && uploaded.release === release) filter.unseen(uploaded.notes);
  return filter;
}

async function upload(
  { ctx, session, request, uploads }: DeployCall,
  path: string,
  input: Input,
  progress: Progress,
): Promise<Target> {
  const { version, manifest, image, env: environment } = input;
  const { send, meter = noMeter } = progress;
  await send(`packing ${clean(path)}`);
  const nodes = await session.control.targets();
  const options = { path, version, manifest, environment, image, isConfined: true, nodes, ...questionsTo(session) };
  const packed = await packApplication(ctx, options, meter);
  try {
    if (packed.dockerfile !== undefined && !ctx.agentsMayBuild) {
      throw new ClusterError(
        'refused',
        'this server builds no Dockerfile, because that runs its commands on this machine',
        {
          next: 'ask the user to start it as `claudecluster mcp --build-images`, or pass a reference as `image`',
        },
      );
    }
    const service = packed.spec.name;
    const recalled = recallNotes(session, service);
    const unseen = await withUnseenNotes(packed, recalled);
    for (const note of earlyNotes(unseen)) await send(note);
    let build: BuildReport | undefined;
    let shownMs = Number.NEGATIVE_INFINITY;
    const delivered = await deliverApplication(ctx, session, packed, input, {
      meter,
      report: send,
      say: send,
      // A build may write thousands of lines, and a client shows only the last message.
      async output(lines) {
        if (ctx.clock.nowMs() - shownMs < 1_000) return;
        shownMs = ctx.clock.nowMs();
        await send(`building | ${lines.findLast(Boolean) ?? ''}`);
      },
      record(report) {
        build = report;
      },
      signal: request.mcpReq.signal,
    });
    uploads?.set(service, { release: delivered.release, notes: [...packed.notes, ...delivered.notes] });
    const noteFilter = await recalled;
    const notes = noteFilter.unseen(delivered.notes);
    for (const note of notes) await send(note);
    return { service, ...delivered, notes: [...unseen.notes, ...notes], build, noteFilter };
  } finally {
    await packed.done();
  }
}
