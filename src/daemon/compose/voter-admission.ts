/** Runs a voter's part in membership changes: it admits hosts, promotes learners and completes interrupted changes. */

import type { JoinRequest } from '../../cluster/members/node-requests.ts';
import { finishVoterChanges } from '../../cluster/voters/finish.ts';
import { watchLearners } from '../../cluster/voters/learners.ts';
import { certificateLifeMs, idleCheckMs } from '../../config/node.ts';
import { asClusterError } from '../../errors.ts';
import { trustedKeys } from '../../release/signed/admit.ts';
import { admit } from '../admission/admit.ts';
import { runJoinListener } from '../admission/listener.ts';
import { moveOnlyMember } from '../admission/readvertise.ts';
import { followOtherMembers } from '../etcd/other-members.ts';
import type { VoterCore } from './cluster.ts';
import type { StoreContext } from './context.ts';

/** Runs until `signal` aborts. Never rejects. */
export async function runAdmission(
  context: StoreContext,
  { stores, presence, raft }: VoterCore,
  signal: AbortSignal,
): Promise<void> {
  const { config, managed, clock, logger, tls, audit } = context;
  const { nodeId, base, join } = config;
  const { data } = context.boot;
  const { store, admin } = stores;
  const { membership } = presence;
  const deps = {
    store,
    admin,
    membership,
    data,
    audit,
    clock,
    logger,
    certificateLifeMs: certificateLifeMs(config),
    needsApproval: config.approval === 'required',
    trustedKeys: () => (config.releases.require === 'signed' ? trustedKeys(base) : null),
  };
  // No host joins before the Raft group has this member's address.
  while (managed !== null && !signal.aborted) {
    try {
      await moveOnlyMember(admin, managed.peer);
      break;
    } catch (thrown) {
      logger.warn({ err: asClusterError(thrown).toJSON() }, "cannot check the etcd member's address, retrying");
      await clock.sleep(config.heartbeatMs, signal);
    }
  }
  const admitHost = (request: JoinRequest, peer: string): ReturnType<typeof admit> => admit(deps, request, peer);
  const listening =
    join === undefined
      ? []
      : [runJoinListener({ listen: join, tls, data, store, audit, clock, logger, admit: admitHost }, signal)];
  await Promise.all([
    watchLearners({ admin, raft, membership, store, clock, logger, idleMs: idleCheckMs(config) }, signal),
    finishVoterChanges({ admin, raft, store, clock, logger }, signal),
    ...(managed === null ? [] : [followOtherMembers({ admin, store, nodeId, data, clock, logger }, signal)]),
    ...listening,
  ]);
}
