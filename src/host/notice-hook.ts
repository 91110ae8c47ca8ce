/** A command of the operator's that hears of something: what it is told is on its standard input. */
import type { Delivery } from '../ports/webhooks.ts';
import { runTask } from './tasks/run.ts';

export interface NoticeHookDeps {
  base: string;
  nodeId: string;
  argv: string[];
  timeoutMs: number;
  signal: AbortSignal;
}

/** Passes a notification to the hook on standard input. Exit code 0 means delivered. Never rejects. */
export async function runNoticeHook(deps: NoticeHookDeps, type: string, body: string): Promise<Delivery> {
  const { base, nodeId, argv, timeoutMs, signal } = deps;
  const env = { CLAUDECLUSTER_HOOK: 'notice', CLAUDECLUSTER_NODE: nodeId, CLAUDECLUSTER_NOTICE: type };
  const nothing = (): void => undefined;
  try {
    const { exitCode, timedOut, spawnError } = await runTask(
      { base, ownArgv: ['claudecluster'], env },
      { argv, timeoutMs, stdin: Buffer.from(`${body}\n`) },
      { onStdout: nothing, onStderr: nothing, signal },
    );
    if (exitCode === 0) return { kind: 'delivered' };
    const seen = spawnError || (timedOut ? `it ran longer than ${timeoutMs} ms` : `exit code ${exitCode ?? 'none'}`);
    return { kind: 'failed', seen: `${argv[0]}: ${seen}` };
  } catch (thrown) {
    return { kind: 'failed', seen: thrown instanceof Error ? thrown.message : String(thrown) };
  }
}
