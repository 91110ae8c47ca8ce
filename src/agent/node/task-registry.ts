/** Tracks the running tasks of a node and decides whether new ones may start. */
import { withSignals } from '../../base/signals.ts';
import type { TaskRequest } from '../../base/tasks/request.ts';
import { isNodeCommand } from '../../base/tasks/request.ts';
import { runTask, type TaskDeps, type TaskIo, type TaskStatus } from '../../base/tasks/run.ts';
import { realTimers, within } from '../../base/within.ts';
import { ClusterError } from '../../errors.ts';
import { requirePlainNodeCommand } from './task-rights.ts';

export interface TaskRegistry {
  /** Like runTask. Throws ClusterError 'draining' while the node accepts no new tasks. */
  run(request: TaskRequest, io: TaskIo): Promise<TaskStatus>;
  /** Counts running tasks. Node commands are excluded, because a drain prepares for them. */
  running(): number;
  /** Stops or resumes accepting new tasks. Returns how many are still running. */
  drain(draining: boolean): number;
  draining(): boolean;
  /** Resolves when no node command is running, or after `ms`. */
  nodeCommandsEnded(ms: number): Promise<void>;
  /** Stops all tasks, including node commands if requested. Resolves with their program names when they have exited. */
  endAll(options?: { nodeCommands?: boolean }): Promise<string[]>;
}

/** Runs a node command inside the daemon, or returns null if it needs a process of its own. */
export type RunInDaemon = (request: TaskRequest, io: TaskIo) => Promise<TaskStatus> | null;

export interface RegistryDeps extends TaskDeps {
  nodeId: string;
  /** Allows only node commands. Default: false. */
  onlyNodeCommands?: boolean;
  /** The maximum number of concurrent tasks. Node commands have a separate limit of the same size. Default: 32. */
  maxTasks?: number;
  /** Default: every node command gets a process. */
  runInDaemon?: RunInDaemon;
  /** Runs tasks other than node commands without this process's privileges. Default: they run as child processes. */
  sandbox?: (request: TaskRequest, io: TaskIo) => Promise<TaskStatus>;
}

const defaultMaxTasks = 32;

/** Creates the task registry of one node. */
export function createTaskRegistry(deps: RegistryDeps): TaskRegistry {
  const tasks = new Map<AbortController, { nodeCommand: boolean; program: string; done: Promise<unknown> }>();
  let draining = false;
  const { sandbox = (request, io) => runTask(deps, request, io) } = deps;
  const runNodeCommand = (request: TaskRequest, io: TaskIo): Promise<TaskStatus> =>
    deps.runInDaemon?.(request, io) ?? runTask(deps, request, io);
  const running = (): number => [...tasks.values()].filter((task) => !task.nodeCommand).length;

  const run = async (request: TaskRequest, io: TaskIo): Promise<TaskStatus> => {
    const nodeCommand = isNodeCommand(request.argv);
    if (deps.onlyNodeCommands === true && !nodeCommand) {
      throw new ClusterError('denied', `remote commands are disabled on ${deps.nodeId}`, {
        nodeId: deps.nodeId,
        wanted: '`exec: true` in its configuration',
        next: 'to enable them, set it in /etc/claudecluster/config.yaml on that host and restart claudecluster.service',
      });
    }
    if (draining && !nodeCommand) {
      throw new ClusterError('draining', `${deps.nodeId} is draining and accepts no new tasks`, {
        nodeId: deps.nodeId,
        seen: `draining, ${running()} tasks still running`,
        wanted: 'active',
        next: 'run it on another node, or try again after this node is updated',
      });
    }
    const maxTasks = deps.maxTasks ?? defaultMaxTasks;
    if ([...tasks.values()].filter((task) => task.nodeCommand === nodeCommand).length >= maxTasks) {
      throw new ClusterError('unavailable', `${deps.nodeId} is already running ${maxTasks} tasks`, {
        nodeId: deps.nodeId,
        wanted: `at most ${maxTasks} at once`,
        next: 'try again when some of them have finished',
      });
    }
    if (nodeCommand && deps.sandbox !== undefined) requirePlainNodeCommand(request);
    const controller = new AbortController();
    const done = withSignals([io.signal, controller.signal], (signal) =>
      (nodeCommand ? runNodeCommand : sandbox)(request, { ...io, signal }),
    );
    tasks.set(controller, { nodeCommand, program: request.argv[0] ?? '', done: done.catch(() => {}) });
    try {
      return await done;
    } finally {
      tasks.delete(controller);
    }
  };

  return {
    run,
    running,
    drain: (on) => {
      draining = on;
      return running();
    },
    draining: () => draining,
    nodeCommandsEnded: async (ms) => {
      const nodeCommands = [...tasks.values()].filter((task) => task.nodeCommand);
      await within(realTimers, ms, Promise.all(nodeCommands.map((task) => task.done)));
    },
    endAll: async (options = {}) => {
      const ended = [...tasks].filter(([, task]) => options.nodeCommands === true || !task.nodeCommand);
      for (const [controller] of ended) controller.abort();
      await Promise.all(ended.map(([, task]) => task.done));
      return ended.map(([, task]) => task.program);
    },
  };
}
