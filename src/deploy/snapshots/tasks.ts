/** Starts, polls and awaits a task on a host. The id decides whether a task is new, so every call may be repeated. */

import { parseOrNull } from '../../base/parse-as.ts';
import { keys as storeKeys } from '../../base/store-keys.ts';
import { storedClusterSchema } from '../../cluster/members/records.ts';
import { ClusterError } from '../../errors.ts';
import type { SealedSecret } from '../../ports/services.ts';
import type {
  ListFilter,
  SnapshotInfo,
  SnapshotOrder,
  SnapshotTask,
  TaskProgress,
  TaskResults,
  TaskStatus,
} from '../../ports/snapshots.ts';
import { bestEffort } from '../../rollout/attempt.ts';
import { statusOfTask } from '../../services/messages/snapshots.ts';
import { instanceCommands } from '../../services/messages.ts';
import { saysLostPeer } from '../../services/previous-texts.ts';
import { listedSnapshotsMax } from '../../services/snapshots/format.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { obtainKey, sealedFor, type TaskHost } from './keys.ts';

const limits = { timeoutMs: instanceCommands.startSnapshotTask.timeoutMs };
const pollTimeoutMs = 10_000;
/** Bounds a list in the leader's memory and in its response. A prefix also finds older snapshots. */
export const gatheredSnapshotsMax = 10 * listedSnapshotsMax;

export const readClusterId = async ({ store }: GatherDeps): Promise<string> =>
  parseOrNull((await store.get(storeKeys.cluster))?.value, storedClusterSchema)?.clusterId ?? '';

/** Returns what every order for this host has. Throws ClusterError 'refused' or 'unavailable'. */
export async function orderFor(
  deps: GatherDeps,
  host: TaskHost,
  keys: SealedSecret,
): Promise<Pick<SnapshotOrder, 'keys' | 'cluster' | 'nodeId'>> {
  const [key, cluster] = await Promise.all([obtainKey(deps, host, keys), readClusterId(deps)]);
  return { keys: sealedFor(keys, key), cluster, nodeId: host.node.nodeId };
}

export const startTask = (
  { agents }: GatherDeps,
  { service, node, epoch }: TaskHost,
  id: string,
  task: SnapshotTask,
): Promise<null> => agents(node).call(service, 'startSnapshotTask', { epoch, id, task }, limits);

/** Never rejects. */
export const stopTask = ({ agents }: GatherDeps, { service, node, epoch }: TaskHost, id: string): Promise<void> =>
  bestEffort(() => agents(node).call(service, 'stopSnapshotTask', { epoch, id }, limits));

export const pollTask = (
  { agents }: Pick<GatherDeps, 'agents'>,
  { service, node }: { service: string; node: { nodeId: string; address: string } },
  id: string,
): Promise<TaskStatus> => agents(node).call(service, 'snapshotTask', { id }, { timeoutMs: pollTimeoutMs });

interface RunOptions {
  onProgress?(progress: TaskProgress): void;
  /** The task is stopped after this time, ms. Default: never. */
  timeoutMs?: number;
  /** Ends the wait with 'unavailable'. The task continues. */
  signal?: AbortSignal;
}

/** A task has ended without a result. */
export class TaskError extends ClusterError {
  /** The other side of a move's pass may know the reason. */
  readonly hasLostPeer: boolean;

  constructor(nodeId: string, { why, next, hasLostPeer }: Extract<TaskStatus, { why: string }>) {
    super('refused', why, { nodeId, next });
    this.hasLostPeer = hasLostPeer ?? saysLostPeer(why);
  }
}

/** Throws ClusterError 'refused' if the task fails or times out, and 'unavailable' if its host does not respond. */
export async function runTask<Task extends SnapshotTask>(
  deps: GatherDeps,
  host: TaskHost,
  id: string,
  task: Task,
  { onProgress, timeoutMs = Infinity, signal }: RunOptions = {},
): Promise<TaskResults[Task['does']]> {
  const { clock } = deps;
  const { nodeId } = host.node;
  const startMs = clock.nowMs();
  await startTask(deps, host, id, task);
  for (;;) {
    const status = statusOfTask<Task['does']>(task.does, await pollTask(deps, host, id));
    if (status.state === 'succeeded') return status.result;
    if ('why' in status) throw new TaskError(nodeId, status);
    if (status.state === 'none' || signal?.aborted)
      throw new ClusterError('unavailable', `${nodeId} has not reported a result`, { nodeId, next: 'try again' });
    if (status.progress) onProgress?.(status.progress);
    const waitedMs = clock.nowMs() - startMs;
    if (waitedMs >= timeoutMs) {
      await stopTask(deps, host, id);
      if (task.does === 'swap' || task.does === 'survey')
        throw new ClusterError('refused', `the ${task.does} took over ${timeoutMs / 1000}s`, { nodeId });
      throw new ClusterError('refused', `${nodeId} did not read the repository within ${timeoutMs / 1000}s`, {
        nodeId,
        next: 'check that the host can reach it, or try again when its running snapshot has ended',
      });
    }
    await clock.sleep(Math.min(1_000, 100 + waitedMs / 50), signal);
  }
}

/** Reads a host's list page by page, newest first. Throws like `runTask`. */
export async function listOnHost(
  deps: GatherDeps,
  host: TaskHost,
  order: Pick<SnapshotOrder, 'keys' | 'cluster' | 'nodeId'> & Pick<ListFilter, 'prefix'>,
  options: RunOptions,
): Promise<SnapshotInfo[]> {
  const found = new Map<string, SnapshotInfo>();
  for (let after: string | undefined; found.size < gatheredSnapshotsMax;) {
    const task = { ...order, does: 'list', ...(after && { after }) } as const;
    const { snapshots } = await runTask(deps, host, deps.clock.randomId(8), task, options);
    for (const one of snapshots) found.set(one.id, one);
    if (snapshots.length < listedSnapshotsMax) break;
    after = snapshots.at(-1)?.id;
  }
  return [...found.values()];
}
