/** Task requests: their format, their validation, and the restrictions on node commands. */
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

/** Returns whether this is a node command (`claudecluster node …`). These also run on a draining node. */
export function isNodeCommand(argv: readonly string[]): boolean {
  return argv[0] === 'claudecluster' && argv[1] === 'node';
}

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

/**
 * On an installed host only node commands have the daemon's privileges. A caller must therefore not set their
 * environment, input, working directory or configuration, which names hooks. Throws ClusterError 'denied' if it does.
 */
export function requirePlainNodeCommand({ argv, cwd, env = {}, stdin }: TaskRequest): void {
  const given = [
    ...Object.keys(env).map((name) => `${name} in its environment`),
    ...(cwd ? ['a working directory'] : []),
    ...(stdin?.length ? ['standard input'] : []),
    ...argv.filter((word) => /^--config(=|$)/.test(word)),
  ];
  if (given.length === 0) return;
  throw new ClusterError('denied', 'a node command accepts only its own options from a remote caller', {
    seen: given.join(', ').slice(0, 200),
    next: 'remove these from the call, or run the command on that host',
  });
}

const updateCommands = ['stage', 'rehearse', 'activate', 'commit', 'rollback', 'verify', 'status'];
/** The allowed options, and whether each takes a value. In particular, `--config` is not allowed. */
const updateOptions: Readonly<Record<string, boolean>> = {
  '--json': false,
  '--accept-downtime': false,
  '--from': true,
  '--timeout': true,
  '--update': true,
  '--epoch': true,
  '--trial': true,
  '--health-timeout': true,
  '--boots': true,
  '--incarnation': true,
  '--why': true,
};

/** Whether this is a node command of an update, as all releases since 0.1.0 send them. */
export function isUpdateCommand({ argv, cwd = '', env = {}, stdin }: TaskRequest): boolean {
  const [, , command = '', ...args] = argv;
  const isPlain = cwd === '' && Object.keys(env).length === 0 && (stdin?.length ?? 0) === 0;
  return isNodeCommand(argv) && updateCommands.includes(command) && isPlain && areOptions(args);
}

/**
 * A node's certificate permits only the node commands of an update (P9).
 * Operators use their own certificates for other commands. Throws ClusterError 'denied' for any other task.
 */
export function requireUpdateCommand(request: TaskRequest): void {
  if (isUpdateCommand(request)) return;
  throw new ClusterError('denied', 'a node is not allowed to run this command on another node', {
    seen: JSON.stringify(request.argv.join(' ').slice(0, 200)),
    wanted: `claudecluster node ${updateCommands.join('|')}, with the options that an update uses`,
    next: 'use an operator certificate',
  });
}

/** One argument may precede the options: a hash, which the node command validates. */
function areOptions(args: readonly string[]): boolean {
  const rest = args[0]?.startsWith('-') === false ? args.slice(1) : [...args];
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const hasValue = Object.hasOwn(updateOptions, word) ? updateOptions[word] : undefined;
    if (hasValue === undefined || (hasValue && rest.shift() === undefined)) return false;
  }
  return true;
}
