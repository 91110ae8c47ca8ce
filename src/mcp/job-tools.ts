/**
 * The tools for schedules. They start only commands that a release declares. No tool runs a one-off command, because
 * that would reveal the service's secrets.
 */
import type { CallToolResult, McpServer } from '@modelcontextprotocol/server';
import type { Context } from '../client/context.ts';
import { line } from '../client/render/text.ts';
import { jobsLines } from '../client/services/jobs-text.ts';
import type { Session } from '../client/session.ts';
import type { ScheduleRequest } from '../deploy/schedules/api.ts';
import { toolResult } from './results.ts';
import { jobInput, jobOutput, jobsInput, jobsOutput } from './service-schemas.ts';
import { changing, inSession, reading } from './tools.ts';

const reversible = { ...changing, destructiveHint: false, idempotentHint: true };
const actions = {
  run: {
    title: 'Run a scheduled job now',
    description:
      "Starts a schedule's command on one host, even if the schedule is paused. Returns at once with the `runId`: " +
      'list_jobs has the result, and service_logs with `job` the output. After an error, check list_jobs before you call it again.',
    annotations: changing,
  },
  pause: {
    title: 'Pause a scheduled job',
    description: 'Starts no more runs of a schedule until resume_job. A run that has begun continues.',
    annotations: reversible,
  },
  resume: {
    title: 'Resume a scheduled job',
    description: 'Ends the pause of a schedule. The due times of the pause are not caught up.',
    annotations: reversible,
  },
};

export function registerJobTools(server: McpServer, ctx: Context, config: string): void {
  server.registerTool(
    'list_jobs',
    {
      title: 'Scheduled jobs of a service',
      description: 'Returns the schedules of a service with their next times and their recent runs.',
      inputSchema: jobsInput,
      outputSchema: jobsOutput,
      annotations: reading,
    },
    ({ service, runs }) =>
      inSession(ctx, config, async ({ services }) => {
        const found = await services.schedules(service);
        const schedules = found.map((one) => ({ service, ...one, runs: one.runs.slice(0, runs) }));
        return toolResult(jobsLines(schedules, service), { service, schedules });
      }),
  );
  for (const action of ['run', 'pause', 'resume'] as const) {
    const description = `${actions[action].description} Requires the role deployer or operator.`;
    server.registerTool(
      `${action}_job`,
      { ...actions[action], description, inputSchema: jobInput, outputSchema: jobOutput },
      ({ service, job: schedule }) => {
        const id = action === 'run' && { id: ctx.clock.randomId(8) };
        const request = { service, schedule, action, by: `mcp:${ctx.user}`, ...id };
        return inSession(ctx, config, (session) => changeSchedule(session, request));
      },
    );
  }
}

async function changeSchedule({ services }: Session, request: ScheduleRequest): Promise<CallToolResult> {
  const { service, action, id: runId } = request;
  const changed = await services.changeSchedule(request);
  const accepted = line(`${action} accepted for ${changed.name} of ${service}.`);
  return toolResult([accepted, ...jobsLines([{ service, ...changed }], service)], { service, ...changed, runId });
}
