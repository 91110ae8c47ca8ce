/**
 * Assembles the agent of every node: its tasks, hooks and release verification, and the AgentService through which the
 * cluster checks its health, drains it, runs tasks and transfers releases.
 */

import { lastChanges } from '../../agent/audit/files.ts';
import type { ClusterQueries } from '../../agent/node/cluster-queries.ts';
import { createHooks, type Hooks } from '../../agent/node/hooks.ts';
import { createTaskRegistry, type RunInDaemon, type TaskRegistry } from '../../agent/node/task-registry.ts';
import { callRootHelper } from '../../agent/systemd/helper-client.ts';
import { createAgentService } from '../../api/agent-service.ts';
import { cachedFor } from '../../base/cached.ts';
import { nodePaths } from '../../base/paths.ts';
import { calledByDaemon } from '../../base/tasks/request.ts';
import { within } from '../../base/within.ts';
import { idleCheckMs, isInstalled } from '../../config/node.ts';
import { type VerificationResult, verifyNodeReleases } from '../../guard/commands/verify.ts';
import { verifyRelease } from '../../release/verify.ts';
import { hostPaths, sandboxOf } from '../../systemd/host-paths.ts';
import { runSandboxed } from '../../systemd/sandbox-client.ts';
import { createFetchRights } from '../fetch-rights.ts';
import type { NodeSocket } from '../node-socket.ts';
import { createReleaseVerifier, type ReleaseVerifier } from '../release-verifier.ts';
import type { NodeContext } from './context.ts';
import { createHealthReport, type HealthReportParts } from './health-report.ts';
import { composeReleases } from './serve-releases.ts';

export interface AgentParts extends HealthReportParts {
  /** Sends a heartbeat now, to report a change. */
  touch(): Promise<void>;
  /** The applied index of its etcd member, or null if it has none or gets no response. */
  appliedIndex(): Promise<number | null>;
  nodeSocket: NodeSocket;
  queries: ClusterQueries;
}

/** The maximum age of the applied index that a node gets with a health check, in ms. */
const appliedIndexMs = 5_000;

type AgentService = ReturnType<typeof createAgentService>;

export function composeAgent(context: NodeContext, parts: AgentParts): AgentService {
  const { config, clock, logger } = context;
  const { base, own } = config;
  const { touch, appliedIndex, tasks, nodeSocket, queries, services } = parts;
  const releases = composeReleases(config);
  const healthReport = createHealthReport(context, parts, releases.diskSpace);
  const recentIndex = cachedFor(clock, appliedIndexMs, appliedIndex);
  return createAgentService({
    base,
    tasks,
    logger,
    // Leaders ask the members themselves how far they are.
    health: (forNode) => healthReport(forNode ? recentIndex : appliedIndex),
    self: { nodeId: config.nodeId, release: context.release },
    instances: services.summaries,
    drain: async ({ draining, epoch }) => {
      await nodeSocket.admit(Number(epoch)); // A former leader must not drain the node.
      const runningTasks = tasks.drain(draining);
      if (draining) nodeSocket.keepWarm();
      await within(clock, 1_000, touch());
      return { runningTasks };
    },
    lastChanges: (count) => lastChanges(nodePaths(own).audit, count),
    needFetchRight: createFetchRights({ base, queries, clock }),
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

function composeVerifier({ config, clock, logger, release }: NodeContext): ReleaseVerifier {
  const { base, own, nodeId } = config;
  const root = { own, run: hostPaths().run, clock };
  return createReleaseVerifier({
    base,
    clock,
    logger,
    running: release.buildHash,
    pollMs: idleCheckMs(config),
    damageAtStart: process.env.CLAUDECLUSTER_DAMAGED ?? null,
    verifyAsRoot: async () =>
      isInstalled(config) ? callRootHelper<VerificationResult>(root, { verb: 'verify' }).catch(() => null) : null,
    verifyHere: () => verifyNodeReleases({ base, nodeId, clock, verifyRelease }),
  });
}
