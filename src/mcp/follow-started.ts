/** Answers a call that has started an update or a deployment: with a task, or with progress until it ends. */
import type { CallToolResult, ServerContext } from '@modelcontextprotocol/server';
import type { Context } from '../client/context.ts';
import { line } from '../client/render/text.ts';
import type { Session } from '../client/session.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import { followWithProgress, type Progress } from './progress.ts';
import { nameOf, toolResult } from './results.ts';
import { acceptsTasks, asTask } from './tasks.ts';

export interface ToolCall {
  ctx: Context;
  session: Session;
  request: ServerContext;
}

/** @param results builds the tool's output while the record is running, and its result once it has ended */
export async function followStarted(
  { ctx, session, request }: ToolCall,
  progress: Progress,
  record: UpdateRecord,
  results: { running(): object; ended(record: UpdateRecord): CallToolResult },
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
