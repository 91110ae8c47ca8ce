/** Runs a node command through ExecuteTask and parses its JSON result. */
import { ClusterError, type ErrorCode } from '../errors.ts';
import type { ClientPool } from '../ports/agent.ts';

/**
 * Runs a node command and returns its JSON result. `signal` cancels the command on the node.
 * @throws the command's own ClusterError, or 'unavailable'
 */
export async function runVerb(
  deps: { clientPool: ClientPool },
  node: { nodeId: string; address: string },
  argv: string[],
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<Record<string, unknown>> {
  const task = { argv, timeoutMs };
  const result = await deps.clientPool
    .getConnection(node.address, node.nodeId)
    .executeTask(task, signal === undefined ? {} : { signal });
  const answer = lastJson(result.stdout);
  if (result.exitCode === 0 && answer !== null) return answer;
  const error = answer?.error as { code?: ErrorCode; message?: string } | undefined;
  if (error?.code !== undefined) {
    const { code, message, ...detail } = error;
    throw new ClusterError(code, message ?? code, detail);
  }
  const ended = result.timedOut ? 'timed out' : (result.signal ?? `exit code ${result.exitCode}`);
  const tail = (result.stderr || result.stdout).trim().split('\n').slice(-5).join(' | ');
  // A command that was killed with its daemon has no result. The leader must observe the node before it decides.
  const code = result.signal !== null || result.timedOut ? 'unavailable' : 'internal';
  throw new ClusterError(code, `${argv.slice(1, 3).join(' ')}: ${ended}`, { seen: tail });
}

function lastJson(stdout: string): Record<string, unknown> | null {
  for (const line of stdout.trim().split('\n').toReversed()) {
    try {
      const value: unknown = JSON.parse(line);
      if (typeof value === 'object' && value !== null) return value as Record<string, unknown>;
    } catch {
      // A library printed this line; it is not the result.
    }
  }
  return null;
}
