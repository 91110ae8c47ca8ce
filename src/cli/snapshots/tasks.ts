/** `snapshots save` and `snapshots test`: start a task on each host, and wait for the results. */
import { printResult } from '../../client/context.ts';
import { formatBytes } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { type Line, line } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { coverageLines, idText, testText } from '../../client/services/snapshot-text.ts';
import type { TaskRef } from '../../deploy/snapshots/api.ts';
import type { TaskStatus } from '../../ports/snapshots.ts';
import { call, commandOf, follow, type Scope, start } from './calls.ts';

type Does = 'save' | 'test';
type Status = TaskStatus<Does>;

export const runTasks = async (scope: Scope, does: Does): Promise<ExitCode> =>
  reportTasks(scope, does, await awaitTasks(scope, does, scope.ctx.interrupts));

/** Without `interrupts`, Ctrl-C ends the command at once. */
export async function awaitTasks(
  scope: Scope,
  does: Does,
  interrupts?: () => AbortSignal,
): Promise<(TaskRef & Status)[]> {
  const { ctx, options } = scope;
  // This fails at once if the cluster is unreachable, whereas `start` would keep trying.
  await scope.session.endpoints();
  const request = { id: ctx.clock.randomId(8), ...(options.host !== undefined && { nodeId: options.host }) };
  const started = await start(scope, () => call(scope, does, request));
  const signal = interrupts?.() ?? new AbortController().signal;
  const tasks: (TaskRef & Status)[] = [];
  for (const task of started.tasks) {
    const status = await follow<Status>(scope, {
      verb: `${does === 'save' ? 'saving' : 'testing'} on ${task.nodeId}`,
      first: { state: 'running' },
      read: () => call(scope, 'task', task),
      progressOf: (now) => (now.state === 'running' ? (now.progress ?? { step: '' }) : null),
      signal,
    });
    tasks.push({ ...task, ...status });
  }
  return tasks;
}

export async function reportTasks(scope: Scope, does: Does, tasks: (TaskRef & Status)[]): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const rows = tasks.flatMap((task) => taskLines(scope, does, task));
  await printResult(ctx, options, { service, tasks }, rows);
  const open = tasks.filter(({ state }) => state !== 'succeeded');
  if (open.length === 0) return exit.done;
  return open.every(({ state }) => state === 'running') ? exit.detached : exit.failed;
}

function taskLines(scope: Scope, does: Does, task: TaskRef & Status): Line[] {
  const instance = `${scope.service} on ${task.nodeId}`;
  const subject = `The ${does === 'save' ? 'snapshot' : 'test'} of ${instance}`;
  if (task.state === 'none') return [line(`${subject} did not start. Run the command again.`, 'bad')];
  if (task.state === 'running')
    return [
      line(`${subject} continues. See its result with: ${commandOf(scope, `snapshots status ${scope.service}`)}`),
    ];
  if (task.state !== 'succeeded')
    return [line(`${subject} failed: ${task.why}`, 'bad'), ...(task.next ? [line(`Next: ${task.next}`)] : [])];
  const { result } = task;
  const id = idText(result.snapshot);
  if ('started' in result)
    return [
      line(`Tested snapshot ${id} of ${instance}: ${testText(result)}.`, 'good'),
      ...coverageLines(result.coverage),
    ];
  const saved = `Saved snapshot ${id} of ${instance} (${formatBytes(result.snapshot.bytes)}).`;
  return [line(saved, 'good'), ...result.notes.map(noteLine)];
}
