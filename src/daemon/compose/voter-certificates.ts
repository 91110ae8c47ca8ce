/** Assembles a voter's certificate maintenance: renewal, revocation and CA rotation. */

import type { Revocation } from '../../cluster/members/revocations.ts';
import { acquireRestartHold, cancelRestartHold, caRotationHold } from '../../cluster/voter-hold.ts';
import { recordOwnSerials, writeEtcdRevoked } from '../certificates/etcd-revoked.ts';
import { followCaRotation } from '../certificates/follow-ca-rotation.ts';
import { createRenewal, issueAsMember, issueOwn, type Renewal } from '../certificates/renew.ts';
import { followRevoked } from '../certificates/revoke.ts';
import { findNextEtcd } from '../etcd/find.ts';
import type { WorkerNews } from '../worker-news.ts';
import type { VoterCore } from './cluster.ts';
import type { StoreContext } from './context.ts';
import { reportCaRotation } from './self.ts';

export interface VoterCertificates {
  renewal: Renewal;
  /** Applies revocations and CA rotations from the store until `signal` aborts. Never rejects. */
  follow(signal: AbortSignal): Promise<void>;
}

/** @param restart shuts the daemon down cleanly, so that its service manager restarts it */
export function composeVoterCertificates(
  context: StoreContext,
  { stores, presence, raft }: VoterCore,
  workerNews: WorkerNews,
  restart: () => void,
): VoterCertificates {
  const { config, managed, clock, logger, revoked } = context;
  const { nodeId } = config;
  const { data } = context.boot;
  const { store } = stores;
  const { membership } = presence;
  const renewal = createRenewal({ ...context, issue: issueAsMember(store, nodeId, issueOwn(config, data)) });
  const learn = (list: Revocation[]): void => {
    revoked.learn(list);
    workerNews.revoked(list);
  };
  const keepList = (): Promise<void> => writeEtcdRevoked(data, revoked.list(), logger);
  revoked.onChange(() => void keepList());
  const authorities = {
    ...context,
    data,
    store,
    hasMember: managed !== null,
    renew: renewal.renew,
    reportProgress: reportCaRotation(context, presence.heartbeat),
    forwardToWorkers: workerNews.cas,
    restart: async () => {
      await acquireRestartHold({ store, raft, clock, membership }, nodeId, caRotationHold, {
        nextEtcd: managed === null ? undefined : await findNextEtcd(managed.binary),
        acceptGap: true,
      });
      logger.info({}, 'restarting so that etcd loads the changed CAs');
      restart();
    },
    cancelRestart: () => cancelRestartHold(store, nodeId, caRotationHold),
  };
  return {
    renewal,
    follow: async (signal) => {
      await Promise.all([
        followRevoked({ store, clock, logger, learn }, signal),
        ...(managed === null ? [] : [recordOwnSerials({ config, store, clock, logger, keepList }, signal)]),
        followCaRotation(authorities, signal),
      ]);
    },
  };
}
