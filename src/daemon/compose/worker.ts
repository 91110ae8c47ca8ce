/** Assembles a worker: the parts of every node, and a link to its voters instead of a store (design/membership.md). */

import { createGrpcServer } from '../../api/server.ts';
import { connectVoter } from '../../api/voter-client.ts';
import { createVoterList } from '../../cluster/members/ask-voters.ts';
import { callersFromVoters } from '../../cluster/members/callers.ts';
import { reportedClock } from '../../cluster/members/clock-skew.ts';
import { createHeartbeatLoop } from '../../cluster/members/heartbeat.ts';
import { createLink, type Link } from '../../cluster/members/link.ts';
import { maxReportBytes } from '../../cluster/members/records.ts';
import { repairOwnEpoch } from '../../cluster/self-maintenance.ts';
import { isInstalled } from '../../config/node.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { reportAuditHead } from '../audit-head.ts';
import { createWorkerCaRotation } from '../certificates/follow-ca-rotation.ts';
import { createRenewal, issueByVoter } from '../certificates/renew.ts';
import { createWorkerLifecycle } from '../lifecycle/node.ts';
import type { NodeLifecycle } from '../lifecycle/parts.ts';
import { createNodeSocket } from '../node-socket.ts';
import { workerControl } from '../redirect-control.ts';
import { composeAgent, type LocalWork } from './agent.ts';
import type { NodeContext } from './context.ts';
import { serveMetrics } from './metrics.ts';
import { composeSelfStatus, reportCaRotation, type SelfStatus } from './self.ts';
import { composeServices } from './services.ts';

export function composeWorker(context: NodeContext, { tasks, hooks, verifier }: LocalWork): NodeLifecycle {
  const { config, clock, logger, tls, incarnation, state, audit, revoked } = context;
  const { nodeId, own: base, heartbeatMs, leaseMs } = config;
  const voterList = createVoterList({ base, configured: config, clock, logger });
  const link = composeLink(context, voterList, () => void heartbeat.touch());
  link.onNews((news) => {
    if (news.revoked !== undefined) revoked.learn(news.revoked);
  });
  const self: SelfStatus = composeSelfStatus(context, {
    member: null,
    verifier,
    draining: tasks.draining,
    written: () => heartbeat.written(),
    instances: () => services.heartbeatFields(maxReportBytes),
  });
  const heartbeat = createHeartbeatLoop({
    clock,
    logger,
    nodeId,
    heartbeatMs,
    beat: async (seq) => {
      const own = { nodeId, incarnation, seq, leaseId: '', heartbeatMs, leaseMs };
      const clocks = reportedClock(link.clockAheadMs());
      await link.report({ ...own, ...self.describe(), ...clocks }).catch((thrown: unknown) => {
        const { message, detail } = asClusterError(thrown);
        if (state.notReady !== '') state.notReady = [message, detail.seen, detail.next].filter(Boolean).join('; ');
        throw thrown;
      });
    },
  });
  const { queries } = link;
  const { touch } = heartbeat;
  const services = composeServices(context, { queries, touch, draining: self.isDraining, exists: null });
  const certificates = createRenewal({ ...context, issue: issueByVoter(nodeId, link.voters) });
  const cas = createWorkerCaRotation({
    ...context,
    renew: certificates.renew,
    reportProgress: reportCaRotation(context, heartbeat),
  });
  link.onNews(cas.onNews);
  const nodeSocket = createNodeSocket({
    base,
    renew: certificates.renew,
    nodeId,
    clock,
    logger,
    queries: services.withHostHold(queries),
    warm: async () => undefined, // The stream to its voter is always open.
    draining: self.isDraining,
  });
  const notOnWorker = { appliedIndex: async () => null, waitsFor: () => null };
  const agent = composeAgent(context, { self, touch, verifier, tasks, nodeSocket, queries, services, ...notOnWorker });
  return createWorkerLifecycle({
    ...context,
    ...self,
    heartbeat,
    link,
    tasks,
    hooks,
    verifier,
    certificates,
    listen: async () => {
      await nodeSocket.listen();
      void services.run(context.ending.signal);
      void serveMetrics(context, self, services, null, context.ending.signal);
      const control = workerControl(nodeId, voterList);
      const rights = { callers: callersFromVoters(queries.whoIs, clock), isInstalled: isInstalled(config) };
      const addressOf = (): Promise<never> => {
        throw new ClusterError('unavailable', `${nodeId} is a worker and does not relay connections`, {
          next: 'use --via with a voter',
        });
      };
      return createGrpcServer({
        proto: context.proto,
        listen: config.listen,
        tls,
        agent,
        control,
        services: control,
        addressOf,
        rights,
        revoked,
        audit,
        logger,
      });
    },
    upkeep: async (signal) => {
      await Promise.all([
        cas.run(signal),
        repairEpochWithRetry(context, queries.storeEpoch, signal),
        reportAuditHead({ audit, queries, clock, logger, everyMs: heartbeatMs }, signal),
      ]);
    },
    disconnect: async () => {
      await audit.close();
      await nodeSocket.close();
    },
  });
}

function composeLink(
  context: NodeContext,
  voterList: ReturnType<typeof createVoterList>,
  onConnected: () => void,
): Link {
  const { config, clock, logger, tls, proto } = context;
  const { leaseMs } = config;
  // Detect an unresponsive voter within half a lease, so that another voter takes over before the worker's record
  // expires.
  const settings = { keepaliveMs: leaseMs / 4, connectTimeoutMs: 1_000 };
  return createLink({
    clock,
    logger,
    book: voterList,
    leaseMs,
    dial: (address) => connectVoter(proto, address, tls, { ...settings, nodes: voterList.voterIds() }),
    onConnected,
  });
}

/** Repairs a stored epoch that the cluster never reached, which would make this node refuse every leader. */
async function repairEpochWithRetry(
  context: NodeContext,
  storeEpoch: () => Promise<number>,
  signal: AbortSignal,
): Promise<void> {
  const { config, clock, logger } = context;
  const { own: base, nodeId, heartbeatMs } = config;
  while (!signal.aborted) {
    try {
      return await repairOwnEpoch({ base, nodeId, logger, storeEpoch });
    } catch (thrown) {
      logger.debug({ error: asClusterError(thrown).message }, 'cannot check the stored epoch, retrying');
      await clock.sleep(heartbeatMs, signal);
    }
  }
}
