/** A save or a test of snapshots, for commands and tools: start a task on each host, follow them, and describe them. */
import type { TaskRef } from '../../deploy/snapshots/api.ts';
import type { TaskStatus } from '../../ports/snapshots.ts';
import { formatBytes } from '../duration.ts';
import { type Line, line } from '../render/text.ts';
import { noteLine } from './plan-text.ts';
import { call, commandOf, follow, type Scope, start } from './snapshot-calls.ts';
import { coverageLines, idText, testText } from './snapshot-text.ts';

export type Does = 'save' | 'test';
export type Task = TaskRef & TaskStatus<Does>;

/** Throws ClusterError. */
export async function startTasks(scope: Scope, does: Does): Promise<TaskRef[]> {
  const { ctx, options } = scope;
  // This fails at once if the cluster is unreachable, whereas `start` would keep trying.
  await scope.session.endpoints();
  const request = { id: ctx.clock.randomId(8), ...(options.host !== undefined && { nodeId: options.host }) };
  return (await start(scope, () => call(scope, does, request))).tasks;
}

/** Waits until the tasks have ended, or `signal` aborts. They continue in that case. */
export async function followTasks(scope: Scope, does: Does, started: TaskRef[], signal: AbortSignal): Promise<Task[]> {
  const tasks: Task[] = [];
  for (const task of started) {
    const status = await follow<TaskStatus<Does>>(scope, {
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

export function taskLines(scope: Scope, does: Does, task: Task): Line[] {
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
