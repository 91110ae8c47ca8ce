/** A worker, put together from its parts: what every node has, and a link to its voters in the place of a store (ADR 19). */
import { mendOwnEpoch } from '../../cluster/own-upkeep.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { loadProto } from '../../grpc/proto.ts';
import { createGrpcServer } from '../../grpc/server.ts';
import { connectVoter } from '../../grpc/voter-client.ts';
import { createBeats } from '../../members/beats.ts';
import { reportedClock } from '../../members/clocks.ts';
import { createLink, type Link } from '../../members/link.ts';
import { createVoterBook } from '../../members/voter-book.ts';
import { askingCallers } from '../../members/who-is.ts';
import { keepAuditHead } from '../audit-head.ts';
import { workerAuthorities } from '../certificates/follow-authorities.ts';
import { createRenewal, issueByVoter } from '../certificates/renew.ts';
import { isInstalled } from '../config.ts';
import type { NodeLife } from '../life/parts.ts';
import { createWorkerLife } from '../node-life.ts';
import { createOwnPart } from '../own-part.ts';
import { workerControl } from '../worker-control.ts';
import { composeAgent } from './agent.ts';
import type { NodeContext } from './context.ts';
import { openDirectWay } from './direct.ts';
import { keepMetrics } from './metrics.ts';
import type { OwnWork } from './own-work.ts';
import { composeSelf, tellCas } from './self.ts';

export function composeWorker(context: NodeContext, { tasks, hooks, verifier }: OwnWork): NodeLife {
  const { config, clock, logger, tls, incarnation, state, audit, revoked } = context;
  const { nodeId, own: base, heartbeatMs, leaseMs } = config;
  const book = createVoterBook({ base, configured: config, clock, logger });
  const link = composeLink(context, book, () => void heartbeat.touch());
  link.onNews((news) => {
    if (news.revoked !== undefined) revoked.learn(news.revoked);
  });
  const self = composeSelf(context, {
    member: null,
    verifier,
    draining: tasks.draining,
    written: () => heartbeat.written(),
  });
  const needsVoter = config.etcd === undefined;
  const heartbeat = createBeats({
    clock,
    logger,
    nodeId,
    heartbeatMs,
    beat: async (seq) => {
      const own = { nodeId, incarnation, seq, leaseId: '', heartbeatMs, leaseMs };
      const clocks = reportedClock(link.clockAheadMs());
      await link.report({ ...own, ...self.describe(), ...clocks, needsVoter }).catch((thrown: unknown) => {
        const { message, detail } = asClusterError(thrown);
        if (state.notReady !== '') state.notReady = [message, detail.seen, detail.next].filter(Boolean).join('; ');
        throw thrown;
      });
    },
  });
  const { questions } = link;
  const certificates = createRenewal({ ...context, issue: issueByVoter(nodeId, link.voters) });
  const cas = workerAuthorities({ ...context, renew: certificates.renew, reportProgress: tellCas(context, heartbeat) });
  link.onNews(cas.hear);
  const nodeSocket = createOwnPart({
    base,
    renew: certificates.renew,
    nodeId,
    clock,
    logger,
    questions,
    warm: async () => undefined, // The stream to its voter is always open.
    draining: self.isDraining,
  });
  const { touch } = heartbeat;
  const nothing = { appliedIndex: async () => null, waitsFor: () => null };
  const agent = composeAgent(context, { self, touch, verifier, tasks, nodeSocket, questions, ...nothing });
  return createWorkerLife({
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
      void keepMetrics(context, self, null, context.ending.signal);
      const control = workerControl(nodeId, book);
      const rights = { callers: askingCallers(questions.whoIs, clock), olderBuilds: !isInstalled(config) };
      const placeOf = (): Promise<never> => {
        throw new ClusterError('unavailable', `${nodeId} is a worker and does not relay connections`, {
          next: 'use --via with a voter',
        });
      };
      return createGrpcServer({ listen: config.listen, tls, agent, control, placeOf, rights, revoked, audit, logger });
    },
    upkeep: async (signal) => {
      await Promise.all([
        cas.run(signal),
        mendInTime(context, questions.storeEpoch, signal),
        keepAuditHead({ audit, questions, clock, logger, everyMs: heartbeatMs }, signal),
      ]);
    },
    disconnect: async () => {
      await audit.close();
      await nodeSocket.close();
    },
  });
}

function composeLink(context: NodeContext, book: ReturnType<typeof createVoterBook>, onWay: () => void): Link {
  const { config, clock, logger, tls } = context;
  const { leaseMs } = config;
  const proto = loadProto();
  // Detect an unresponsive voter within half a lease, so that another voter takes over before the worker's record
  // expires.
  const settings = { keepaliveMs: leaseMs / 4, connectTimeoutMs: 1_000 };
  return createLink({
    clock,
    logger,
    book,
    leaseMs,
    dial: (address) => connectVoter(proto, address, tls, { ...settings, nodes: book.voterIds() }),
    direct: config.etcd === undefined ? null : () => openDirectWay(context),
    onWay,
  });
}

/** Repairs a stored epoch that the cluster never reached, which would make this node refuse every leader (P6). */
async function mendInTime(context: NodeContext, storeEpoch: () => Promise<number>, signal: AbortSignal): Promise<void> {
  const { config, clock, logger } = context;
  const { own: base, nodeId, heartbeatMs } = config;
  while (!signal.aborted) {
    try {
      return await mendOwnEpoch({ base, nodeId, logger, storeEpoch });
    } catch (thrown) {
      logger.debug({ error: asClusterError(thrown).message }, 'cannot check the stored epoch, retrying');
      await clock.sleep(heartbeatMs, signal);
    }
  }
}
