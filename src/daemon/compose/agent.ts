/**
 * Assembles the agent of every node: its tasks, hooks and release verification, and the AgentService through which the
 * cluster checks its health, drains it, runs tasks and transfers releases.
 */

import { createAgentService } from '../../api/agent-service.ts';
import { cachedFor } from '../../base/cached.ts';
import { nodePaths } from '../../base/paths.ts';
import { recoveredGeneration } from '../../cluster/members/generation.ts';
import { lastChanges } from '../../host/audit/files.ts';
import type { ClusterQueries } from '../../host/cluster-queries.ts';
import { type VerificationResult, verifyNodeReleases } from '../../host/commands/verify.ts';
import { readEpoch } from '../../host/epoch.ts';
import { createHooks, type Hooks } from '../../host/hooks.ts';
import { createSupervisorClient } from '../../host/managers/supervisor/control-socket.ts';
import { callRootHelper } from '../../host/managers/systemd/helper-client.ts';
import { hostPaths, sandboxOf } from '../../host/managers/systemd/host-paths.ts';
import { probeSystemd } from '../../host/managers/systemd/systemctl.ts';
import { runSandboxed } from '../../host/sandbox/client.ts';
import { createTaskRegistry, type RunInDaemon, type TaskRegistry } from '../../host/tasks/registry.ts';
import { calledByDaemon } from '../../host/tasks/request.ts';
import { createRollbackReadinessCheck } from '../../host/trial/rollback-readiness.ts';
import { readInstalled } from '../../host/trial/trial-view.ts';
import type { LiveWait, NextEtcd } from '../../ports/agent.ts';
import { releaseHashes, verifyRelease } from '../../release/store.ts';
import { idleCheckMs, isInstalled } from '../config.ts';
import { createFetchRights } from '../fetch-rights.ts';
import type { NodeSocket } from '../node-socket.ts';
import { createReleaseVerifier, type ReleaseVerifier } from '../release-verifier.ts';
import { healthReport } from '../self-health.ts';
import type { NodeContext } from './context.ts';
import type { SelfStatus } from './self.ts';
import { composeReleases } from './serve-releases.ts';
import type { LocalServices } from './services.ts';

export interface AgentParts {
  self: SelfStatus;
  /** Sends a heartbeat now, to report a change. */
  touch(): Promise<void>;
  /** The applied index of its etcd member, or null if it has none or gets no response. */
  appliedIndex(): Promise<number | null>;
  verifier: ReleaseVerifier;
  tasks: TaskRegistry;
  nodeSocket: NodeSocket;
  questions: ClusterQueries;
  services: LocalServices;
  /** What the update waits for, if this node is the leader. */
  waitsFor(): LiveWait | null;
  /** The etcd that its next start would use. Absent if it runs none. */
  nextEtcd?: () => Promise<NextEtcd | undefined>;
}

/** The maximum age of the applied index that a node gets with a health check, in ms. */
const appliedIndexMs = 5_000;

type AgentService = ReturnType<typeof createAgentService>;

export function composeAgent(
  context: NodeContext,
  { self, touch, appliedIndex, verifier, tasks, nodeSocket, questions, services, waitsFor, nextEtcd }: AgentParts,
): AgentService {
  const { config, clock, logger, incarnation, release } = context;
  const { nodeId, base, own, service, heartbeatMs } = config;
  const releases = composeReleases(config);
  const checkRollbackReadiness = createRollbackReadinessCheck({
    base,
    clock,
    supervised: process.env.CLAUDECLUSTER_SUPERVISOR_PID !== undefined,
    serviceManagerAnswers: () => (isInstalled(config) ? probeSystemd() : createSupervisorClient(base, 1_000).status()),
  });
  const recentIndex = cachedFor(clock, appliedIndexMs, appliedIndex);
  return createAgentService({
    base,
    tasks,
    logger,
    health: (forNode) =>
      healthReport({
        nodeId,
        service,
        base,
        incarnation,
        release,
        heartbeatMs,
        clock,
        facts: self.facts,
        // Leaders ask the members themselves how far they are.
        appliedIndex: forNode ? recentIndex : appliedIndex,
        staged: () => releaseHashes(base),
        installed: () => readInstalled(base),
        epoch: () => readEpoch(own),
        draining: self.isDraining,
        runningTasks: () => tasks.running(),
        diskSpace: releases.diskSpace,
        wayBack: checkRollbackReadiness,
        looked: verifier.looked,
        waitsFor,
        needsVoter: config.etcd === undefined,
        founding: () => recoveredGeneration(context.boot.data),
        nextEtcd,
        heldBy: services.heldBy,
      }),
    instances: services.summaries,
    drain: async ({ draining, epoch }) => {
      await nodeSocket.admit(Number(epoch)); // P6
      const runningTasks = tasks.drain(draining);
      if (draining) nodeSocket.keepWarm();
      await Promise.race([touch(), clock.sleep(1_000)]);
      return { runningTasks };
    },
    lastChanges: (count) => lastChanges(nodePaths(own).audit, count),
    needFetchRight: createFetchRights({ base, questions, clock }),
    services: services.served,
    serveRsync: releases.serve,
    finishPush: releases.finishPush,
  });
}

export interface LocalWork {
  tasks: TaskRegistry;
  hooks: Hooks;
  verifier: ReleaseVerifier;
}

export function composeLocalWork(context: NodeContext, runInDaemon: RunInDaemon): LocalWork {
  const { config, bundle, clock, logger, ending } = context;
  const { nodeId, own: base, file, hooks } = config;
  return {
    tasks: createTaskRegistry({
      nodeId,
      base,
      onlyNodeCommands: !(config.exec ?? !isInstalled(config)),
      runInDaemon,
      ownArgv: [process.execPath, bundle],
      env: { CLAUDECLUSTER_CONFIG: file, [calledByDaemon]: 'yes' },
      ...(isInstalled(config)
        ? { sandbox: (request, io) => runSandboxed(sandboxOf(hostPaths().run, 'task'), request, io) }
        : {}),
    }),
    hooks: createHooks({ base, nodeId, config: hooks, clock, logger, signal: () => ending.signal }),
    verifier: composeVerifier(context),
  };
}

export function composeVerifier({ config, clock, logger, release }: NodeContext): ReleaseVerifier {
  const { base, own, nodeId } = config;
  const root = { own, run: hostPaths().run, clock };
  return createReleaseVerifier({
    base,
    clock,
    logger,
    running: release.buildHash,
    pollMs: idleCheckMs(config),
    told: process.env.CLAUDECLUSTER_DAMAGED ?? null,
    look: async () =>
      isInstalled(config) ? callRootHelper<VerificationResult>(root, { verb: 'verify' }).catch(() => null) : null,
    lookHere: () => verifyNodeReleases({ base, nodeId, clock, verifyRelease }),
  });
}
