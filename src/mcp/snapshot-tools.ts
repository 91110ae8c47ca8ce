/** The tools that read and save snapshots. No tool restores one: that takes back writes, so a person decides it. */
import type { CallToolResult, McpServer, ServerContext } from '@modelcontextprotocol/server';
import { z } from 'zod';
import { linkSignals } from '../base/signals.ts';
import { within } from '../base/within.ts';
import type { Context } from '../client/context.ts';
import { noMeter } from '../client/meter.ts';
import { line } from '../client/render/text.ts';
import { call, type Scope } from '../client/services/snapshot-calls.ts';
import { followTasks, startTasks, taskLines } from '../client/services/snapshot-tasks.ts';
import { overlayLines, snapshotsDetail, snapshotsTable } from '../client/services/snapshot-text.ts';
import type { Session } from '../client/session.ts';
import type { TaskRef } from '../deploy/snapshots/api.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { SnapshotInfo } from '../ports/snapshots.ts';
import { runIdSchema } from '../services/messages.ts';
import { createProgress } from './progress.ts';
import { toolResult } from './results.ts';
import { output as applicationOutput, service } from './service-schemas.ts';
import { changing, inSession, reading } from './tools.ts';
import { defaultWaitSeconds } from './wait-tool.ts';

/** A call returns before a client's timeout, so that the agent does not repeat a save that still runs. */
const waitMs = defaultWaitSeconds * 1_000;

const snapshot = z.looseObject({ id: z.string(), at: z.string(), nodeId: z.string(), bytes: z.number() });

const hostRounds = z.looseObject({
  state: z.string().describe('on, starting, offline, or outdated: the host is too old for rounds'),
  spans: z
    .array(z.looseObject({ from: z.string(), to: z.string() }))
    .describe('any moment in them can be restored, and none between them'),
  parts: z
    .record(z.string(), z.looseObject({ savedUntil: z.string().optional(), everyMs: z.number() }))
    .describe('log (PostgreSQL), files, sqlite and redis: every change before savedUntil is saved'),
  problem: z.string().describe('why the latest round failed, or what an outdated host lacks'),
  behind: z.looseObject({ ageMs: z.number().nullable() }).optional().describe('a lost server would lose this much'),
});

const snapshotsState = z.looseObject({
  hosts: z.array(
    z.looseObject({
      nodeId: z.string(),
      last: z.looseObject({ id: z.string(), at: z.string() }).nullable().describe('the last complete snapshot'),
      lastTest: z.looseObject({ at: z.string(), started: z.boolean() }).nullable().describe('the last passed test'),
      problem: z.string().describe(`why the latest attempt failed. It may quote ${applicationOutput}`),
      testProblem: z.string().describe('the same for the test'),
      isLate: z.boolean(),
      isTestLate: z.boolean(),
      rounds: hostRounds.optional().describe('the small saves between two snapshots'),
    }),
  ),
  rounds: z
    .looseObject({ everyMs: z.number().describe('0: rounds are off'), days: z.number() })
    .optional()
    .describe('absent: the service gets rounds when the user next runs `claudecluster snapshots setup`'),
});

const listInput = z.strictObject({
  service,
  limit: z.int().min(0).max(200).default(10).describe('how many of the newest to list. 0 reads only the state'),
});
const listOutput = z.looseObject({
  service: z.string(),
  state: snapshotsState.nullable().describe('null: snapshots are off'),
  snapshots: z.array(snapshot).optional().describe('newest first. One with `local` is a copy of only the databases'),
  total: z.number().optional(),
  listProblem: z.string().optional().describe('why `snapshots` is absent'),
});

const saveInput = z.strictObject({
  service,
  node: z.string().min(1).max(200).optional().describe('only this host. Default: all'),
  taskId: runIdSchema.optional().describe('from `next`: start nothing, and keep waiting for that save'),
});
const saveOutput = z.looseObject({
  service: z.string(),
  tasks: z.array(
    z.looseObject({
      nodeId: z.string(),
      state: z.string().describe('the snapshot exists only after succeeded'),
      result: z.looseObject({ snapshot, notes: z.array(z.string()) }).optional(),
      why: z.string().optional(),
    }),
  ),
  next: z.string().optional().describe('while a host still saves: the call that waits for it'),
});

export function registerSnapshotTools(server: McpServer, ctx: Context, config: string): void {
  const scopeOf = (session: Session, name: string): Scope => ({
    ctx: { ...ctx, user: `mcp:${ctx.user}` },
    session,
    service: name,
    options: {},
  });
  server.registerTool(
    'list_snapshots',
    {
      title: 'Snapshots of a service',
      description:
        'Returns the restorable moments, the last snapshot and test of each host with any failure, and for a deployer or ' +
        'operator the list of snapshots. Only the user can restore, with `claudecluster snapshots restore`.',
      inputSchema: listInput,
      outputSchema: listOutput,
      annotations: reading,
    },
    (input) => inSession(ctx, config, (session) => listSnapshots(scopeOf(session, input.service), input.limit)),
  );
  server.registerTool(
    'save_snapshot',
    {
      title: 'Save a snapshot now',
      description:
        `Saves a service with its data while it runs, and waits up to ${defaultWaitSeconds} s for the result. The user must have ` +
        'run `claudecluster snapshots setup`. Requires the role deployer or operator.',
      inputSchema: saveInput,
      outputSchema: saveOutput,
      annotations: { ...changing, destructiveHint: false },
    },
    (input, request) =>
      inSession(ctx, config, (session) => saveSnapshot(scopeOf(session, input.service), input, request)),
  );
}

async function listSnapshots(scope: Scope, limit: number): Promise<CallToolResult> {
  const view = await scope.session.services.show(scope.service);
  const state = view.snapshots ?? null;
  const now = scope.ctx.clock.wallIso();
  const output = { service: scope.service, state };
  const rows = [
    line(`Snapshots of ${scope.service} are ${state === null ? 'off' : 'on'}.`),
    ...snapshotsDetail(view, now),
    ...overlayLines(view),
  ];
  if (limit === 0) return toolResult(rows, output);
  // The state matters most when the repository fails, and a viewer may read only the state.
  const all = await readList(scope).catch(asClusterError);
  if (all instanceof ClusterError) {
    return toolResult([...rows, line(`No list of snapshots: ${all.message}`)], { ...output, listProblem: all.message });
  }
  const snapshots = all.slice(0, limit);
  const listed = all.length === 0 ? [line('It has no complete snapshot.')] : snapshotsTable(snapshots, now);
  const older = all.length > limit ? [line(`${all.length - limit} older ones are not shown.`)] : [];
  return toolResult([...rows, [], ...listed, ...older], { ...output, snapshots, total: all.length });
}

/** Throws ClusterError. */
async function readList(scope: Scope): Promise<SnapshotInfo[]> {
  const listed = await within(scope.ctx.clock, waitMs, call(scope, 'list', {}));
  if (listed !== null) return listed.snapshots;
  throw new ClusterError('unavailable', `no host has read the repository within ${defaultWaitSeconds}s`);
}

async function saveSnapshot(
  base: Scope,
  { node, taskId }: z.infer<typeof saveInput>,
  request: ServerContext,
): Promise<CallToolResult> {
  const { clock } = base.ctx;
  const progress = createProgress(clock, request);
  const scope = { ...base, options: node === undefined ? {} : { host: node }, meter: progress.meter ?? noMeter };
  const over = new AbortController();
  void clock.sleep(waitMs, over.signal).then(() => over.abort());
  using waiting = linkSignals([request.mcpReq.signal, over.signal]);
  try {
    const started = taskId === undefined ? await startTasks(scope, 'save') : await findTasks(scope, taskId);
    const tasks = await followTasks(scope, 'save', started, waiting.signal);
    const running = tasks.find(({ state }) => state === 'running');
    const next = running && `save_snapshot ${JSON.stringify({ service: scope.service, node, taskId: running.id })}`;
    const rows = tasks.flatMap((task) =>
      task.state === 'running' ? [line(`${task.nodeId} is still saving.`)] : taskLines(scope, 'save', task),
    );
    if (next) rows.push(line(`To wait for the result: ${next}`));
    const hasFailed = tasks.some(({ state }) => state !== 'running' && state !== 'succeeded');
    return toolResult(rows, { service: scope.service, tasks, next }, hasFailed);
  } finally {
    over.abort();
    progress.end();
  }
}

/** All hosts of one save have the same id. Throws ClusterError. */
async function findTasks({ session, service: name, options: { host } }: Scope, id: string): Promise<TaskRef[]> {
  if (host !== undefined) return [{ id, nodeId: host }];
  const { hosts = [] } = (await session.services.show(name)).snapshots ?? {};
  if (hosts.length > 0) return hosts.map(({ nodeId }) => ({ id, nodeId }));
  throw new ClusterError('not-found', `no host saves ${name}`, { next: 'list_snapshots shows the state' });
}
