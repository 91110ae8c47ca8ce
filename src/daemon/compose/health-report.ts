/** Builds a node's response to a health check. */

import { readProbationView } from '../../agent/node/probation-watch.ts';
import type { TaskRegistry } from '../../agent/node/task-registry.ts';
import { readBootId } from '../../base/boot.ts';
import { recoveredGeneration } from '../../cluster/members/generation.ts';
import { isInstalled } from '../../config/node.ts';
import { readEpoch } from '../../guard/epoch.ts';
import { createRollbackReadinessCheck } from '../../guard/trial/rollback-readiness.ts';
import { readInstalled, readLastRollback, readTrialView } from '../../guard/trial/trial-view.ts';
import type { LiveWait, NextEtcd, NodeHealth } from '../../ports/agent.ts';
import type { DiskSpace } from '../../release/disk-space.ts';
import { releaseHashes } from '../../release/store.ts';
import { createSupervisorClient } from '../../supervisor/node/control-socket.ts';
import { probeSystemd } from '../../systemd/systemctl.ts';
import type { ReleaseVerifier } from '../release-verifier.ts';
import { unhealthyReasons } from '../self-health.ts';
import type { NodeContext } from './context.ts';
import type { SelfStatus } from './self.ts';
import type { LocalServices } from './services.ts';

export interface HealthReportParts {
  self: SelfStatus;
  verifier: ReleaseVerifier;
  tasks: TaskRegistry;
  services: LocalServices;
  /** What the update waits for, or null if it does not wait or this node is not the leader. */
  waitsFor(): LiveWait | null;
  /** The etcd that its next start would use, or undefined if unknown. Never rejects. Absent if it runs none. */
  nextEtcd?: () => Promise<NextEtcd | undefined>;
}

/** Disk errors become reasons and never prevent the response. */
export function createHealthReport(
  { config, boot, clock, incarnation, release }: NodeContext,
  parts: HealthReportParts,
  diskSpace: () => Promise<DiskSpace>,
): (readAppliedIndex: () => Promise<number | null>) => Promise<NodeHealth> {
  const { nodeId, service, base, own, heartbeatMs } = config;
  const { self, verifier, tasks, services } = parts;
  const checkRollbackReadiness = createRollbackReadinessCheck({
    base,
    clock,
    supervised: process.env.CLAUDECLUSTER_SUPERVISOR_PID !== undefined,
    serviceManagerAnswers: () => (isInstalled(config) ? probeSystemd() : createSupervisorClient(base, 1_000).status()),
  });
  return async (readAppliedIndex) => {
    const reasons = unhealthyReasons(self.facts());
    const failed = <T>(what: string, otherwise: T, thrown: unknown): T => {
      reasons.push(`${what}: ${thrown instanceof Error ? thrown.message : String(thrown)}`);
      return otherwise;
    };
    const read = <T>(what: string, otherwise: T, how: () => T): T => {
      try {
        return how();
      } catch (thrown) {
        return failed(what, otherwise, thrown);
      }
    };
    const noSpace: DiskSpace = { freeBytes: 0, reserveBytes: 0, freeInodes: null, reserveInodes: 0 };
    const [appliedIndex, staged, space, rollbackObstacle, nextEtcd] = await Promise.all([
      readAppliedIndex().catch(() => null),
      releaseHashes(base).catch((thrown) => failed('releases', [], thrown)),
      diskSpace().catch((thrown) => failed('disk', noSpace, thrown)),
      checkRollbackReadiness(),
      parts.nextEtcd?.(),
    ]);
    const trial = read('trial', null, () => readTrialView(base, clock));
    const probation = read('probation', null, () => readProbationView(base));
    const lastRollback = read('last rollback', null, () => readLastRollback(base));
    const epoch = read('epoch', 0, () => readEpoch(own));
    const waitsFor = parts.waitsFor();
    const heldBy = services.heldBy();
    const generation = read('founding', undefined, () => recoveredGeneration(boot.data));
    const { freeBytes, reserveBytes, freeInodes, reserveInodes } = space;
    return {
      nodeId,
      service,
      incarnation,
      bootId: readBootId(),
      healthy: reasons.length === 0,
      reasons,
      release,
      installed: readInstalled(base) ?? '',
      trial,
      probation,
      wayBack: rollbackObstacle,
      ...verifier.lastResult(),
      lastRollback,
      staged,
      epoch,
      appliedIndex,
      draining: self.isDraining(),
      runningTasks: tasks.running(),
      diskFreeBytes: freeBytes,
      diskReserveBytes: reserveBytes,
      ...(freeInodes === null ? {} : { diskFreeInodes: freeInodes, diskReserveInodes: reserveInodes }),
      heartbeatMs,
      hasNotificationHook: config.hooks.notice !== undefined,
      ...(waitsFor === null ? {} : { waitsFor }),
      ...(heldBy ? { heldBy } : {}),
      ...(generation === undefined ? {} : { founding: generation }),
      ...(nextEtcd === undefined ? {} : { nextEtcd }),
    };
  };
}
