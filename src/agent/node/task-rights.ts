/** The restrictions on tasks that are node commands. */

import type { TaskRequest } from '../../base/tasks/request.ts';
import { isNodeCommand } from '../../base/tasks/request.ts';
import { ClusterError } from '../../errors.ts';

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

/** Whether this is a node command of an update, as this release and the previous one send them. */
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
