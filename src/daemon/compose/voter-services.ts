/** Assembles what a voter serves: the node socket, the gRPC services, metrics and the page. */

import type { ClusterQueries } from '../../agent/node/cluster-queries.ts';
import { createGrpcServer, type GrpcServer } from '../../api/server.ts';
import { createWorkerService } from '../../api/worker-service.ts';
import type { Attached } from '../../cluster/members/attached.ts';
import { callersFromStore } from '../../cluster/members/callers.ts';
import { recoveredGeneration } from '../../cluster/members/generation.ts';
import { readClusterEpoch } from '../../cluster/quorum-check.ts';
import { demoteVoter } from '../../cluster/voters/demotion.ts';
import { cancelPromotion } from '../../cluster/voters/promotion.ts';
import { certificateLifeMs, isInstalled } from '../../config/node.ts';
import { changeMembers } from '../admission/change-members.ts';
import { promote } from '../admission/promote.ts';
import { readvertise } from '../admission/readvertise.ts';
import { type Renewal, renewWorkerCertificate } from '../certificates/renew.ts';
import { createNodeSocket } from '../node-socket.ts';
import type { WriteProbe } from '../write-probe.ts';
import { composeAgent, type LocalWork } from './agent.ts';
import type { VoterCore } from './cluster.ts';
import type { StoreContext } from './context.ts';
import type { watchNextEtcd } from './etcd-binary.ts';
import { serveMetrics } from './metrics.ts';
import { serveVoterPage } from './page.ts';
import type { LocalServices } from './services.ts';

export interface VoterServiceParts {
  /** Undefined with an external etcd. */
  nextEtcd: ReturnType<typeof watchNextEtcd> | undefined;
  /** This voter's own. */
  queries: ClusterQueries;
  work: LocalWork;
  local: LocalServices;
  attached: Attached;
  /** Null if the write probe is disabled. */
  probe: WriteProbe | null;
  renew: Renewal['renew'];
}

export interface VoterServices {
  /** Opens all listeners. The caller stops the gRPC server; metrics and the page stop with `context.ending`. */
  listen(): Promise<GrpcServer>;
  /** Closes the node socket. */
  close(): Promise<void>;
}

export function composeVoterServices(
  context: StoreContext,
  core: VoterCore,
  { nextEtcd, queries, work, local, attached, probe, renew }: VoterServiceParts,
): VoterServices {
  const { config, managed, clock, logger, tls, audit, revoked } = context;
  const { nodeId, own, listen } = config;
  const { data } = context.boot;
  const { presence, raft, journal, control, deployments, answers } = core;
  const { store, admin } = core.stores;
  const { membership } = presence;
  const { tasks, verifier } = work;
  const nodeSocket = createNodeSocket({
    base: own,
    renew,
    nodeId,
    clock,
    logger,
    queries: local.withHostHold(queries),
    warm: () => Promise.allSettled([raft.getPeers(), readClusterEpoch(store)]),
    draining: presence.isDraining,
  });
  const agent = composeAgent(context, {
    self: presence,
    touch: presence.heartbeat.touch,
    appliedIndex: async () => (managed === null ? null : (await admin.status(managed.client, 500)).appliedIndex),
    verifier,
    tasks,
    nodeSocket,
    queries,
    services: local,
    waitsFor: () => core.updater.waitsFor(),
    ...(nextEtcd === undefined ? {} : { nextEtcd }),
  });
  const callers = callersFromStore({ store, membership, lastLeader: () => core.leadership.view().leader });
  const rights = { callers, isInstalled: isInstalled(config), generation: () => recoveredGeneration(data) };
  const lifeMs = certificateLifeMs(config);
  const members = { store, admin, raft, membership, clock, logger, data, certificateLifeMs: lifeMs };
  const workers = createWorkerService({
    attached,
    answers,
    rights,
    promote: (name, request) => promote({ ...members, needsApproval: config.approval === 'required' }, name, request),
    cancelPromotion: async (name) => ({ role: await cancelPromotion(members, name) }),
    demote: async (name) => {
      await demoteVoter(members, name);
      logger.warn({ demoted: name }, 'voter is a worker now');
      return { role: 'worker' };
    },
    readvertise: (name, request) => readvertise(members, name, request),
    leave: async (name) => {
      await changeMembers(members, { do: 'remove', node: name, dead: true }, `node/${name}`);
      return { left: true };
    },
    renew: (name, request) => renewWorkerCertificate({ store, data, lifeMs }, name, request),
    logger,
  });
  return {
    listen: async () => {
      await nodeSocket.listen();
      void local.run(context.ending.signal);
      const facts = { leads: raft.isLeader, control, journal, store, probe, deployments };
      void serveMetrics(context, presence, local, facts, context.ending.signal);
      void serveVoterPage(context, { control, services: deployments.control }, context.ending.signal);
      // A known node is found without the store, so that logs can be relayed without a quorum.
      const addressOf = async (id: string): Promise<string | null> => {
        const isWanted = (one: { nodeId: string }): boolean => one.nodeId === id;
        return (core.knownNodes().find(isWanted) ?? (await membership.getAllNodes()).find(isWanted))?.address || null;
      };
      return createGrpcServer({
        listen,
        tls,
        proto: context.proto,
        agent,
        control,
        services: deployments.control,
        addressOf,
        survey: core.survey,
        isOnlyVoter: presence.isOnlyVoter,
        workers,
        rights,
        revoked,
        audit,
        logger,
      });
    },
    close: nodeSocket.close,
  };
}
