/** The tools that AI agents see: initiate_rolling_update and its siblings. */
import type { CallToolResult, McpServer } from '@modelcontextprotocol/server';
import { type Context, type McpRelease, withSession } from '../client/context.ts';
import { readWithUsage } from '../client/disk-usage.ts';
import { overviewLines, readOverview } from '../client/overview.ts';
import { usageLines } from '../client/render/disk-usage.ts';
import { errorLines } from '../client/render/error.ts';
import { recordHead } from '../client/render/report.ts';
import { line } from '../client/render/text.ts';
import { updateToControl, updateToShow } from '../client/select-update.ts';
import type { Session } from '../client/session.ts';
import { describeWait } from '../client/waits.ts';
import type { ControlAction } from '../cluster/control/control-api.ts';
import { recordLines, toolError, toolResult } from './results.ts';
import {
  controlInput,
  getUpdateInput,
  recordOutput,
  statusInput,
  statusOutput,
  updateInput,
  updateOutput,
  waitInput,
  waitOutput,
} from './schemas.ts';
import { initiateRollingUpdate } from './update-tool.ts';
import { defaultWaitSeconds, waitUpdate } from './wait-tool.ts';

/** Opens a session per call, so that a configuration or cluster error fails that call and not the server. */
export function inSession(
  ctx: Context,
  config: string,
  body: (session: Session) => Promise<CallToolResult>,
): Promise<CallToolResult> {
  return withSession(ctx, { config }, body).catch(toolError);
}

/** Registers the tools for updates on the server. `config` names the client's configuration file. */
export function registerTools(server: McpServer, ctx: Context, config: string, local?: McpRelease): void {
  registerUpdate(server, ctx, config, local);
  registerReaders(server, ctx, config);
  for (const action of Object.keys(controls) as ControlAction[]) registerControl(server, ctx, config, action);
}

function registerUpdate(server: McpServer, ctx: Context, config: string, local?: McpRelease): void {
  const onlyPlans = local?.isConfirmed
    ? 'A call without arguments starts the update to the local build at once. With dryRun: true, or with `release` but without `plan`'
    : 'With dryRun: true, or without `plan`';
  server.registerTool(
    'initiate_rolling_update',
    {
      title: 'Rolling update of the cluster',
      description:
        'Rolls out a release to the cluster, one voter at a time, while keeping the Raft quorum. Services keep running, also on a single server. Each node passes its ' +
        `health checks on the new release or rolls back automatically. ${onlyPlans}, the call only ` +
        'runs preflight (quorum, versions, health, disk, timing) and returns the plan. Pass the returned planHash as `plan` ' +
        'to run exactly that plan. That call lasts until the update ends (minutes) and reports each step of each node. ' +
        'If it is cancelled or times out, the update continues: follow it with wait_update (which finds the running ' +
        'update without an id), or read its record with get_update.',
      inputSchema: updateInput(local),
      outputSchema: updateOutput,
      annotations: changing,
    },
    (input, request) =>
      inSession(ctx, config, (session) => initiateRollingUpdate({ ctx, session, request }, input, local)),
  );
}

export const changing = { readOnlyHint: false, destructiveHint: true, idempotentHint: false, openWorldHint: false };
export const reading = { readOnlyHint: true, destructiveHint: false, idempotentHint: true, openWorldHint: false };

async function statusWithDisks(session: Session, nodeIds: string[]): Promise<CallToolResult> {
  const read = await readWithUsage(session, nodeIds);
  const { diskUsage } = read;
  if ('status' in read)
    return toolResult([...overviewLines(read), ...usageLines(diskUsage)], { ...read.status, diskUsage });
  const { content } = toolResult([...errorLines(read.error), ...usageLines(diskUsage)], read);
  return { isError: true, content };
}

function registerReaders(server: McpServer, ctx: Context, config: string): void {
  server.registerTool(
    'cluster_status',
    {
      title: 'Status of the cluster',
      description:
        'Returns what is wrong with any service or node, the quorum, leader, Raft leader, running update, and the release, health and trial of every node.',
      inputSchema: statusInput,
      outputSchema: statusOutput,
      annotations: reading,
    },
    ({ disk }) =>
      inSession(ctx, config, async (session) => {
        if (disk) return statusWithDisks(session, disk === true ? [] : disk);
        const overview = await readOverview(session);
        return toolResult(overviewLines(overview), overview.status);
      }),
  );
  registerWait(server, ctx, config);
  server.registerTool(
    'get_update',
    {
      title: 'One update',
      description:
        'Returns the record of an update or a deployment: the phase of each node, the current wait, any failure, and the outcome.',
      inputSchema: getUpdateInput,
      outputSchema: recordOutput,
      annotations: reading,
    },
    ({ updateId }) =>
      inSession(ctx, config, async (session) => {
        const record = await session.control.getUpdate(updateId ?? (await runningOrLast(session)));
        const waiting = record.waiting
          ? [line(`waiting for ${describeWait(record.waiting)}: ${record.waiting.seen}`)]
          : [];
        const rows = [...recordHead(record), ...waiting, [], ...recordLines(record)];
        return toolResult(rows, record);
      }),
  );
}

function registerWait(server: McpServer, ctx: Context, config: string): void {
  server.registerTool(
    'wait_update',
    {
      title: 'Wait for an update',
      description:
        `Waits up to atMostSeconds (default ${defaultWaitSeconds}) for an update or a deployment to end. Returns its state, its current wait ` +
        'with the time left, and whether it has ended. Call it again until it has.',
      inputSchema: waitInput,
      outputSchema: waitOutput,
      annotations: reading,
    },
    ({ updateId, atMostSeconds = defaultWaitSeconds }, request) =>
      inSession(ctx, config, async (session) =>
        waitUpdate(ctx, session, updateId ?? (await runningOrLast(session)), atMostSeconds, request),
      ),
  );
}

const controls: Record<ControlAction, { title: string; description: string; destructive: boolean }> = {
  pause: {
    title: 'Pause an update',
    description: 'Pauses the update before the next node. A node on trial finishes its trial first.',
    destructive: false,
  },
  resume: { title: 'Resume an update', description: 'Resumes a paused update.', destructive: false },
  abort: {
    title: 'Abort an update',
    description: 'Ends the update now. A node on trial rolls back; updated nodes stay on the new release.',
    destructive: true,
  },
  revert: {
    title: 'Revert an update',
    description:
      'Returns the updated nodes to their previous releases, in reverse order and with the same safety checks.',
    destructive: true,
  },
};

function registerControl(server: McpServer, ctx: Context, config: string, action: ControlAction): void {
  const { title, description, destructive } = controls[action];
  server.registerTool(
    `${action}_update`,
    {
      title,
      description: `${description} With the id of a deployment, it applies to that deployment. Returns at once; follow it with wait_update or get_update.`,
      inputSchema: controlInput,
      outputSchema: recordOutput,
      annotations: { readOnlyHint: false, destructiveHint: destructive, idempotentHint: true, openWorldHint: false },
    },
    ({ updateId, why }) =>
      inSession(ctx, config, async (session) => {
        const id = updateId ?? (await running(session, action));
        const record = await session.control.controlUpdate(id, action, `mcp:${ctx.user}`, why ?? '');
        return toolResult(
          [line(`${action} accepted for ${record.id} (${record.state}).`), ...recordHead(record)],
          record,
        );
      }),
  );
}

const running = (session: Session, action: ControlAction): Promise<string> =>
  updateToControl(session, action, 'cluster_status shows the cluster, get_update the last update');

const runningOrLast = (session: Session): Promise<string> =>
  updateToShow(session, 'there is no update', 'initiate_rolling_update {"dryRun": true} shows what one would do');
