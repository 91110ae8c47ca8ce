/** Computes a node's own health and its response to a health check. */

import { readProbationView } from '../host/trial/probation-lifecycle.ts';
import { readLastRollback, readTrialView } from '../host/trial/trial-view.ts';
import type { LiveWait, NodeHealth } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { ReleaseRef } from '../ports/release-info.ts';
import type { DiskSpace } from '../release/disk-space.ts';
import type { EtcdMemberState } from './etcd/member.ts';

export interface SelfFacts {
  /** Why the node is not ready, or '' if it is. */
  notReady: string;
  /** Null if this node runs no etcd member. */
  member: EtcdMemberState | null;
  /** Time since the last written heartbeat, or null before the first. */
  heartbeatMsAgo: number | null;
  heartbeatMs: number;
  /** Known damage to the node's release, or '' (P7). */
  damaged: string;
}

/** Returns the reasons as text for operators. An empty list means healthy. */
export function unhealthyReasons(facts: SelfFacts): string[] {
  const reasons: string[] = [];
  if (facts.notReady !== '') reasons.push(facts.notReady);
  if (facts.damaged !== '') reasons.push(facts.damaged);
  if (facts.member !== null && facts.member.phase !== 'serving') {
    reasons.push(facts.member.reason || `its etcd is ${facts.member.phase}`);
  }
  const limitMs = 2 * facts.heartbeatMs;
  if (facts.heartbeatMsAgo === null) {
    if (facts.notReady === '') reasons.push('no heartbeat written yet');
  } else if (facts.heartbeatMsAgo > limitMs) {
    reasons.push(`last heartbeat written ${Math.round(facts.heartbeatMsAgo)} ms ago (limit: ${limitMs} ms)`);
  }
  return reasons;
}

export interface HealthReportDeps {
  nodeId: string;
  service: string;
  base: string;
  incarnation: string;
  release: ReleaseRef;
  heartbeatMs: number;
  clock: Clock;
  facts(): SelfFacts;
  /** The applied index of its etcd member, or null if it has none or gets no response. */
  appliedIndex(): Promise<number | null>;
  staged(): Promise<string[]>;
  installed(): string | null;
  epoch(): number;
  draining(): boolean;
  runningTasks(): number;
  /** Throws ClusterError 'disk'. */
  diskSpace(): Promise<DiskSpace>;
  /** Why a failed trial could not roll back automatically, or '' if it could. Never rejects. */
  wayBack(): Promise<string>;
  /** What the update waits for, or null if it does not wait or this node is not the leader. */
  waitsFor(): LiveWait | null;
  /** The damaged releases and the age of the last verification. Never throws. */
  looked(): Pick<NodeHealth, 'damage' | 'lastLookMsAgo'>;
  /** True if the node has no direct access to the store. */
  needsVoter: boolean;
  /** The deployment that holds the host. Never throws. Default: none. */
  heldBy?(): NodeHealth['heldBy'] | null;
  /** Identifies the last recovery of its cluster; undefined if there is none to report. */
  founding?: (() => string | undefined) | undefined;
  /** The etcd that its next start would use, or undefined if unknown. Never rejects. Absent if it runs none. */
  nextEtcd?: (() => Promise<NodeHealth['nextEtcd']>) | undefined;
}

/** Builds the response to HealthCheck. Disk errors become reasons and never prevent the response. */
export async function healthReport(deps: HealthReportDeps): Promise<NodeHealth> {
  const reasons = unhealthyReasons(deps.facts());
  const problem = (what: string) => (thrown: unknown) => {
    reasons.push(`${what}: ${thrown instanceof Error ? thrown.message : String(thrown)}`);
  };
  const read = <T>(what: string, otherwise: T, how: () => T): T => {
    try {
      return how();
    } catch (thrown) {
      problem(what)(thrown);
      return otherwise;
    }
  };
  const [appliedIndex, staged, space, wayBack, nextEtcd] = await Promise.all([
    deps.appliedIndex().catch(() => null),
    deps.staged().catch((thrown): string[] => {
      problem('releases')(thrown);
      return [];
    }),
    deps.diskSpace().catch((thrown): DiskSpace => {
      problem('disk')(thrown);
      return { freeBytes: 0, reserveBytes: 0, freeInodes: null, reserveInodes: 0 };
    }),
    deps.wayBack(),
    deps.nextEtcd?.(),
  ]);
  const trial = read('trial', null, () => readTrialView(deps.base, deps.clock));
  const probation = read('probation', null, () => readProbationView(deps.base));
  const lastRollback = read('last rollback', null, () => readLastRollback(deps.base));
  const epoch = read('epoch', 0, () => deps.epoch());
  const waitsFor = deps.waitsFor();
  const heldBy = deps.heldBy?.();
  const founding = read('founding', undefined, () => deps.founding?.());
  return {
    nodeId: deps.nodeId,
    service: deps.service,
    incarnation: deps.incarnation,
    healthy: reasons.length === 0,
    reasons,
    release: deps.release,
    installed: deps.installed() ?? '',
    trial,
    probation,
    wayBack,
    ...deps.looked(),
    lastRollback,
    staged,
    epoch,
    appliedIndex,
    draining: deps.draining(),
    runningTasks: deps.runningTasks(),
    diskFreeBytes: space.freeBytes,
    diskReserveBytes: space.reserveBytes,
    ...(space.freeInodes === null ? {} : { diskFreeInodes: space.freeInodes, diskReserveInodes: space.reserveInodes }),
    heartbeatMs: deps.heartbeatMs,
    ...(waitsFor === null ? {} : { waitsFor }),
    ...(heldBy ? { heldBy } : {}),
    ...(deps.needsVoter ? { needsVoter: true } : {}),
    ...(founding === undefined ? {} : { founding }),
    ...(nextEtcd === undefined ? {} : { nextEtcd }),
  };
}
