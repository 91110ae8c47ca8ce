/** Task requests: their format and their validation. */
import { ClusterError } from '../../errors.ts';

export interface TaskRequest {
  /** argv[0] is looked up in PATH; 'claudecluster' is the node's own release. */
  argv: readonly string[];
  /** Default: the node's base directory. */
  cwd?: string;
  /** Added to the node's environment for tasks. */
  env?: Readonly<Record<string, string>>;
  /** Milliseconds until the process group is killed; 0 or undefined: 10 minutes. */
  timeoutMs?: number;
  stdin?: Uint8Array;
}

/** This environment variable is set for tasks that the daemon runs for a caller. */
export const calledByDaemon = 'CLAUDECLUSTER_CALLED';

export const defaultTaskTimeoutMs = 600_000;
/** One day. A longer timeout indicates a wrong unit. */
const maxTaskTimeoutMs = 86_400_000;

/** Throws ClusterError 'usage' for a request that cannot start a process. */
export function checkTaskRequest(request: TaskRequest): void {
  const program = request.argv[0];
  if (program === undefined || program === '')
    throw new ClusterError('usage', 'a task needs argv[0]: the program to run');
  const texts = [...request.argv, request.cwd ?? '', ...Object.entries(request.env ?? {}).flat()];
  if (texts.some((text) => text.includes('\0'))) {
    throw new ClusterError('usage', 'a task must not contain a NUL character in argv, cwd or env');
  }
  const badName = Object.keys(request.env ?? {}).find((name) => name === '' || name.includes('='));
  if (badName !== undefined) {
    throw new ClusterError('usage', 'invalid environment variable name', { seen: JSON.stringify(badName) });
  }
  const { timeoutMs } = request;
  if (
    timeoutMs !== undefined &&
    !(Number.isSafeInteger(timeoutMs) && timeoutMs >= 0 && timeoutMs <= maxTaskTimeoutMs)
  ) {
    throw new ClusterError('usage', 'invalid task timeout', {
      seen: `${timeoutMs} ms`,
      wanted: `0 to ${maxTaskTimeoutMs} ms`,
    });
  }
}

/** Returns whether this is a node command (`claudecluster node …`). These also run on a draining node. */
export function isNodeCommand(argv: readonly string[]): boolean {
  return argv[0] === 'claudecluster' && argv[1] === 'node';
}
