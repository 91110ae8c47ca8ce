/** What the node does for the cluster: health, drain, tasks and transfers, as AgentService has them. */
import { nodePaths } from '../../base/paths.ts';
import { createAgentService } from '../../grpc/agent-service.ts';
import { lastChanges } from '../../host/audit/last-lines.ts';
import { readEpoch } from '../../host/epoch.ts';
import { createSupervisorClient } from '../../host/managers/supervisor/manager.ts';
import { systemdAnswers } from '../../host/managers/systemd/manager.ts';
import type { OwnQuestions } from '../../host/own-questions.ts';
import type { TaskRegistry } from '../../host/tasks/registry.ts';
import { laterFounding } from '../../members/founding.ts';
import type { LiveWait, NextEtcd } from '../../ports/agent.ts';
import { releaseHashes } from '../../release/store.ts';
import { readInstalled } from '../../trial/trial-view.ts';
import { createWayBack } from '../../trial/way-back.ts';
import { isInstalled } from '../config.ts';
import { createFetchRights } from '../fetch-rights.ts';
import type { LookWatch } from '../look-watch.ts';
import type { OwnPart } from '../own-part.ts';
import { healthReport } from '../self-health.ts';
import type { NodeContext } from './context.ts';
import { composeReleases } from './releases.ts';
import type { Self } from './self.ts';

export interface AgentParts {
  self: Self;
  /** Sends a heartbeat now, to report a change. */
  touch(): Promise<void>;
  /** The applied index of its etcd member, or null if it has none or gets no response. */
  appliedIndex(): Promise<number | null>;
  verifier: LookWatch;
  tasks: TaskRegistry;
  nodeSocket: OwnPart;
  questions: OwnQuestions;
  /** What the update waits for, if this node is the leader. */
  waitsFor(): LiveWait | null;
  /** The etcd that its next start would use. Absent if it runs none. */
  nextEtcd?: () => Promise<NextEtcd | undefined>;
}

type AgentService = ReturnType<typeof createAgentService>;

export function composeAgent(
  context: NodeContext,
  { self, touch, appliedIndex, verifier, tasks, nodeSocket, questions, waitsFor, nextEtcd }: AgentParts,
): AgentService {
  const { config, clock, logger, incarnation, release } = context;
  const { nodeId, base, own, service, heartbeatMs } = config;
  const releases = composeReleases(config);
  const wayBack = createWayBack({
    base,
    clock,
    supervised: process.env.CLAUDECLUSTER_SUPERVISOR_PID !== undefined,
    serviceManagerAnswers: () =>
      isInstalled(config) ? systemdAnswers() : createSupervisorClient(base, 1_000).status(),
  });
  return createAgentService({
    base,
    tasks,
    logger,
    health: () =>
      healthReport({
        nodeId,
        service,
        base,
        incarnation,
        release,
        heartbeatMs,
        clock,
        facts: self.facts,
        appliedIndex,
        staged: () => releaseHashes(base),
        installed: () => readInstalled(base),
        epoch: () => readEpoch(own),
        draining: self.isDraining,
        runningTasks: () => tasks.running(),
        diskRoom: releases.room,
        wayBack,
        looked: verifier.looked,
        waitsFor,
        needsVoter: config.etcd === undefined,
        founding: () => laterFounding(context.boot.data),
        nextEtcd,
      }),
    drain: async ({ draining, epoch }) => {
      await nodeSocket.admit(Number(epoch)); // P6
      const runningTasks = tasks.drain(draining);
      if (draining) nodeSocket.keepWarm();
      await Promise.race([touch(), clock.sleep(1_000)]);
      return { runningTasks };
    },
    lastChanges: (count) => lastChanges(nodePaths(own).audit, count),
    needFetchRight: createFetchRights({ base, questions, clock }),
    serveRsync: releases.serve,
    finishPush: releases.finishPush,
  });
}
