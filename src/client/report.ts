/** The final report of an update: the last line of `update --json`, and the source of the summary for people. */

import type { Refusal } from '../base/refusal.ts';
import { sumBy } from '../base/sum.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import type { ReleaseRef } from '../ports/release-info.ts';
import { type Failure, type Outcome, wasAborted } from '../rollout/record.ts';

interface NodeReport {
  nodeId: string;
  before: ReleaseRef | null;
  /** The committed release that the node runs now. Null if unknown, because its rollback was not confirmed. */
  after: ReleaseRef | null;
  phase: string;
  /** Milliseconds by part: stage, drain, activate, health, stability, commit, rollback. */
  durationsMs: Record<string, number>;
  bytesTransferred: number;
}

export interface UpdateReport {
  /** Absent for an update. */
  kind?: 'reboot';
  /** Null if the update is still running, or the command detached from it. */
  outcome: Outcome | null;
  /** An operator has ended it. */
  aborted?: true;
  updateId: string | null;
  target: ReleaseRef | null;
  nodes: NodeReport[];
  raftLeaderChanges: number;
  leaderMoves: number;
  bytesTransferred: number;
  /** How long the watching command ran. */
  elapsedMs: number;
  /** The duration of the update. Null if it never started or is still running. */
  updateMs: number | null;
  failure: Failure | null;
  operatorMust: string | null;
  refusals: Refusal[];
}

/** NaN while it runs. */
export const durationMs = ({ startedAt, endedAt }: Pick<UpdateRecord, 'startedAt' | 'endedAt'>): number =>
  Date.parse(endedAt) - Date.parse(startedAt);

export function reportOf(record: UpdateRecord, pushedBytes: number, elapsedMs: number): UpdateReport {
  const target = refOf(record.target);
  const nodes = new Map<string, NodeReport>();
  for (const task of record.tasks) {
    const earlier = nodes.get(task.nodeId);
    const isDone = task.phase === 'committed' || task.phase === 'skipped';
    // A node whose rollback timed out is also `failed`, but its release is unknown.
    const unconfirmed = task.phase === 'failed' && task.failure?.phase === 'rolling-back';
    const untouched = task.phase === 'pending' || task.phase === 'staged' || (task.phase === 'failed' && !unconfirmed);
    const to = task.to === target.buildHash ? target : namedAs(task.to, earlier?.before ?? task.from);
    // A revert appends a second task, so the node's first task has the release from before the update.
    nodes.set(task.nodeId, {
      nodeId: task.nodeId,
      before: earlier?.before ?? task.from,
      after: isDone || task.failure?.kept ? to : untouched || task.phase === 'rolled-back' ? task.from : null,
      phase: task.phase,
      durationsMs: addUp(earlier?.durationsMs ?? {}, task.durations),
      bytesTransferred: (earlier?.bytesTransferred ?? 0) + task.bytesTransferred,
    });
  }
  const rows = [...nodes.values()];
  return {
    ...(record.kind === 'reboot' && { kind: record.kind }),
    outcome: record.outcome,
    ...(wasAborted(record) && { aborted: true }),
    updateId: record.id,
    target,
    nodes: rows,
    raftLeaderChanges: record.raftLeaderChanges,
    leaderMoves: record.leaderMoves,
    bytesTransferred: pushedBytes + sumBy(rows, (node) => node.bytesTransferred),
    elapsedMs,
    updateMs: record.endedAt === '' ? null : Math.max(0, durationMs(record)),
    failure: record.failure,
    operatorMust: record.operatorMust,
    refusals: [],
  };
}

/** What the plans of an update and of a deployment have in common. */
interface PlanOutline {
  target: ReleaseRef;
  order: { nodeId: string; from: ReleaseRef | null }[];
  refusals: Refusal[];
}

/** The report of an update that never started and changed nothing. `plan` is null if it failed before planning. */
export function refusedReport(plan: PlanOutline | null, pushedBytes: number, elapsedMs: number): UpdateReport {
  const nodes = (plan?.order ?? []).map((node) => ({
    nodeId: node.nodeId,
    before: node.from,
    after: node.from,
    phase: 'pending',
    durationsMs: {},
    bytesTransferred: 0,
  }));
  return {
    outcome: 'refused',
    updateId: null,
    target: plan === null ? null : refOf(plan.target),
    nodes,
    raftLeaderChanges: 0,
    leaderMoves: 0,
    bytesTransferred: pushedBytes,
    elapsedMs,
    updateMs: null,
    failure: null,
    operatorMust: null,
    refusals: plan?.refusals ?? [],
  };
}

/** A revert targets the node's previous release. For any other release only the hash is known. */
function namedAs(buildHash: string, before: ReleaseRef | null): ReleaseRef {
  return before?.buildHash === buildHash ? before : { buildHash, version: '', gitCommit: '' };
}

function refOf(release: ReleaseRef): ReleaseRef {
  return { buildHash: release.buildHash, version: release.version, gitCommit: release.gitCommit };
}

function addUp(one: Record<string, number>, other: Record<string, number>): Record<string, number> {
  const sum = { ...one };
  for (const [part, ms] of Object.entries(other)) sum[part] = (sum[part] ?? 0) + ms;
  return sum;
}
