/**
 * Tells clients how far the hosts are with staging. The leader keeps this in memory and asks hosts only for a client
 * that waits, so a quick or unwatched staging costs nothing.
 */

import { sumBy } from '../../base/sum.ts';
import type { Progress } from '../../ports/transfer.ts';
import { nodeOf } from '../../rollout/record.ts';
import type { DeploymentsDeps } from '../hosts.ts';
import type { DeploymentRecord, DeploymentStrategy, HostTask } from '../model/record.ts';
import type { StagingView } from '../service-api.ts';

export interface StagingTracker {
  /** Returns an executor that notes which hosts are staging. */
  following(execute: DeploymentStrategy['execute']): DeploymentStrategy['execute'];
  /** Never rejects. */
  view(record: DeploymentRecord): Promise<StagingView>;
}

interface HostStaging {
  task: HostTask;
  startedMs: number;
  endedMs: number | null;
  askedMs: number;
  progress: Progress | null;
}

/** One round asks at most this many hosts, and all clients share a round for `roundMs` (P12). */
const maxAsked = 16;
const roundMs = 800;
/** A host that takes less time than this has had nothing to speak of to fetch, ms. */
const quickMs = 2_000;

export function createStagingTracker({ agents, clock }: DeploymentsDeps, service: string): StagingTracker {
  let hosts = new Map<string, HostStaging>();
  let owner = '';
  let round = { untilMs: Number.NEGATIVE_INFINITY, done: Promise.resolve<unknown>(null) };

  const hostsOf = ({ id, revertBegun }: DeploymentRecord): Map<string, HostStaging> => {
    if (owner !== `${id} ${revertBegun}`) [owner, hosts] = [`${id} ${revertBegun}`, new Map()];
    return hosts;
  };
  const ask = async (host: HostStaging): Promise<void> => {
    host.askedMs = clock.nowMs();
    const report = await agents(host.task)
      .call(service, 'report', {}, { timeoutMs: roundMs })
      .catch(() => null);
    host.progress = report?.staging ?? host.progress;
  };

  return {
    following: (execute) => async (step, record, signal) => {
      const task = step.kind === 'stage' ? record.tasks.findLast(({ nodeId }) => nodeId === nodeOf(step)) : undefined;
      if (task === undefined) return execute(step, record, signal);
      const startedMs = clock.nowMs();
      const host: HostStaging = { task, startedMs, endedMs: null, askedMs: startedMs, progress: null };
      hostsOf(record).set(task.nodeId, host);
      return execute(step, record, signal).finally(() => {
        host.endedMs = clock.nowMs();
      });
    },
    async view(record) {
      const known = hostsOf(record);
      if (clock.nowMs() >= round.untilMs) {
        const busy = [...known.values()].filter(({ endedMs }) => endedMs === null);
        const due = busy.sort((one, two) => one.askedMs - two.askedMs).slice(0, maxAsked);
        round = { untilMs: clock.nowMs() + roundMs, done: Promise.all(due.map(ask)) };
      }
      await round.done;
      return sumUp(record, known);
    },
  };
}

/** A host that has not reported yet, or ended without being asked, counts like the average of the others. */
function sumUp({ tasks, revertBegun, deployment }: DeploymentRecord, known: Map<string, HostStaging>): StagingView {
  const due = tasks.filter(({ direction, phase }) => (direction === 'back') === revertBegun && phase !== 'skipped');
  const counts = { hosts: due.filter(({ phase }) => phase !== 'pending').length, hostsTotal: due.length };
  const seen = [...known.values()].flatMap(({ progress }) => progress ?? []);
  if (seen.length === 0) return { ...counts, progress: null };
  const mean = (part: keyof Progress): number => Math.round(sumBy(seen, (one) => one[part]) / seen.length);
  const average = { files: 0, bytes: 0, filesTotal: mean('filesTotal'), bytesTotal: mean('bytesTotal') };
  const sum = { files: 0, bytes: 0, filesTotal: 0, bytesTotal: 0 };
  for (const { nodeId, phase } of due) {
    const { progress = null, startedMs = 0, endedMs = 0 } = known.get(nodeId) ?? {};
    const isDone = phase !== 'pending';
    const hadIt = deployment.sources?.includes(nodeId) || (isDone && endedMs !== null && endedMs - startedMs < quickMs);
    if (phase === 'failed' || (progress === null && hadIt)) continue;
    const { files, bytes, filesTotal, bytesTotal } = progress ?? average;
    sum.files += isDone ? filesTotal : files;
    sum.bytes += isDone ? bytesTotal : bytes;
    sum.filesTotal += filesTotal;
    sum.bytesTotal += bytesTotal;
  }
  return { ...counts, progress: sum };
}
