/**
 * Runs the node commands of an update inside the daemon, which saves a start of Node.js for each (design/rollouts.md).
 * They are the same commands as on the command line, with the task's output and signal in place of the process's.
 */

import type { RunInDaemon } from '../../agent/node/task-registry.ts';
import { isUpdateCommand } from '../../agent/node/task-rights.ts';
import { calledByDaemon } from '../../base/tasks/request.ts';
import { type Consume, runInProcess } from '../../base/tasks/run.ts';
import type { Context, Output } from '../../client/context.ts';

/** These can be repeated after an interruption at any point. A rollback must not depend on the daemon's state. */
const commands = ['stage', 'verify', 'status', 'activate', 'commit'];

export type RunCli = (argv: string[], ctx: Context) => Promise<number>;

export interface InDaemonOptions {
  /** The node's configuration file. */
  file: string;
  runCli: RunCli;
}

/** `ctx` is the daemon's own. */
export function nodeCommandsInDaemon(ctx: Context, { file, runCli }: InDaemonOptions): RunInDaemon {
  return (request, io) => {
    if (!isUpdateCommand(request) || !commands.includes(request.argv[2] ?? '')) return null;
    return runInProcess(request, io, (signal) => {
      return runCli(request.argv.slice(1), {
        ...ctx,
        stdout: outputTo(io.onStdout, signal),
        stderr: outputTo(io.onStderr, signal),
        env: { CLAUDECLUSTER_CONFIG: file, [calledByDaemon]: 'yes' },
        canAsk: false,
        cancelled: signal,
        interrupts: () => signal,
        yieldToServices: () => undefined,
      });
    });
  };
}

function outputTo(consume: Consume, cancelled: AbortSignal): Output {
  return {
    isTty: false,
    columns: () => 80,
    rows: () => 24,
    failure: () => null,
    async write(chunk) {
      if (chunk.length === 0 || cancelled.aborted) return;
      try {
        await consume(Buffer.from(chunk));
      } catch {
        // The caller has disconnected, which cancels the command too.
      }
    },
  };
}
