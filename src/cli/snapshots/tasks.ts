/** `snapshots save` and `snapshots test`: start a task on each host, and wait for the results. */
import { printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import type { Scope } from '../../client/services/snapshot-calls.ts';
import { type Does, followTasks, startTasks, type Task, taskLines } from '../../client/services/snapshot-tasks.ts';

export const runTasks = async (scope: Scope, does: Does): Promise<ExitCode> =>
  reportTasks(scope, does, await awaitTasks(scope, does, scope.ctx.interrupts));

/** Without `interrupts`, Ctrl-C ends the command at once. */
export async function awaitTasks(scope: Scope, does: Does, interrupts?: () => AbortSignal): Promise<Task[]> {
  const started = await startTasks(scope, does);
  return followTasks(scope, does, started, interrupts?.() ?? new AbortController().signal);
}

export async function reportTasks(scope: Scope, does: Does, tasks: Task[]): Promise<ExitCode> {
  const { ctx, service, options } = scope;
  const rows = tasks.flatMap((task) => taskLines(scope, does, task));
  await printResult(ctx, options, { service, tasks }, rows);
  const open = tasks.filter(({ state }) => state !== 'succeeded');
  if (open.length === 0) return exit.done;
  return open.every(({ state }) => state === 'running') ? exit.detached : exit.failed;
}
