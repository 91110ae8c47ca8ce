/** Assembles what a voter serves: the node socket, the gRPC services, metrics and the page. */

import { ownAnswers } from '../../cluster/own-answers.ts';
import { presentEpoch } from '../../cluster/present-epoch.ts';
import { createGrpcServer, type GrpcServer } from '../../grpc/server.ts';
import { createWorkerService } from '../../grpc/worker-service.ts';
import type { Attached } from '../../members/attached.ts';
import { laterFounding } from '../../members/founding.ts';
import { seeingCallers } from '../../members/who-is.ts';
import { changeMembers } from '../admission/change-members.ts';
import { readvertise } from '../admission/readvertise.ts';
import { certifyAgain, type Renewal } from '../certificates/renew.ts';
import { certificateLifeMs, isInstalled } from '../config.ts';
import { createOwnPart } from '../own-part.ts';
import type { WriteProbe } from '../write-probe.ts';
import { composeAgent } from './agent.ts';
import type { VoterCore } from './cluster.ts';
import type { StoreContext } from './context.ts';
import { askEtcdFirst, watchNextEtcd } from './host.ts';
import { keepMetrics } from './metrics.ts';
import type { OwnWork } from './own-work.ts';
import { keepPage } from './page.ts';

export interface VoterServiceParts {
  work: OwnWork;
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
  { work, attached, probe, renew }: VoterServiceParts,
): VoterServices {
  const { config, managed, clock, logger, tls, audit, revoked } = context;
  const { nodeId, own, listen } = config;
  const { data } = context.boot;
  const { presence, raft, journal, control } = core;
  const { store, admin } = core.stores;
  const { membership } = presence;
  const { tasks, verifier } = work;
  const answers = (caller: string) => ownAnswers({ store, raft, clock, journal }, caller);
  const nextEtcd = managed === null ? undefined : watchNextEtcd(managed.binary, clock);
  const nodeSocket = createOwnPart({
    base: own,
    renew,
    nodeId,
    clock,
    logger,
    questions: nextEtcd === undefined ? answers(nodeId) : askEtcdFirst(answers(nodeId), { nodeId, nextEtcd, raft }),
    warm: () => Promise.allSettled([raft.getPeers(), presentEpoch(store)]),
    draining: presence.isDraining,
  });
  const agent = composeAgent(context, {
    self: presence,
    touch: presence.heartbeat.touch,
    appliedIndex: async () => (managed === null ? null : (await admin.status(managed.client, 500)).appliedIndex),
    verifier,
    tasks,
    nodeSocket,
    questions: answers(nodeId),
    waitsFor: () => core.updater.waitsFor(),
    ...(nextEtcd === undefined ? {} : { nextEtcd }),
  });
  const callers = seeingCallers({ store, membership, lastLeader: () => core.leadership.view().leader });
  const rights = { callers, olderBuilds: !isInstalled(config), founding: () => laterFounding(data) };
  const lifeMs = certificateLifeMs(config);
  const members = { store, admin, raft, membership, clock, logger, data, certificateLifeMs: lifeMs };
  const workers = createWorkerService({
    attached,
    answers,
    rights,
    readvertise: (name, request) => readvertise(members, name, request),
    leave: async (name) => {
      await changeMembers(members, { do: 'remove', node: name, dead: true }, `node/${name}`);
      return { left: true };
    },
    renew: (name, request) => certifyAgain({ store, data, lifeMs }, name, request),
    logger,
  });
  return {
    listen: async () => {
      await nodeSocket.listen();
      const facts = { leads: raft.isLeader, control, journal, store, probe };
      void keepMetrics(context, presence, facts, context.ending.signal);
      void keepPage(context, control, context.ending.signal);
      const placeOf = async (id: string): Promise<string | null> =>
        (await membership.getAllNodes()).find((one) => one.nodeId === id)?.address || null;
      return createGrpcServer({ listen, tls, agent, control, placeOf, workers, rights, revoked, audit, logger });
    },
    close: nodeSocket.close,
  };
}
