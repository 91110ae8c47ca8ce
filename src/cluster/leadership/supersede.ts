/**
 * Replaces a leader whose release lacks the agreed protocol, or the protocol of the running update (P11). Such a leader
 * would misread records and could not continue the update, so a voter that speaks the protocol takes over. An older
 * release can return after a power failure during probation, or from a backup.
 */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';
import { agreedProtocol } from '../journal/agreed-protocol.ts';
import { nodeRecordSchema } from '../members/records.ts';
import type { LeadershipHandle } from './leadership.ts';

export interface SupersedeDeps {
  leadership: Pick<LeadershipHandle, 'view' | 'takeFrom'>;
  store: Pick<Store, 'get'>;
  clock: Pick<Clock, 'sleep'>;
  logger: Logger;
  nodeId: string;
  /** The highest protocol that this build speaks. */
  protocol: number;
  /** The cluster's membership heartbeat, ms. The leader is checked every two heartbeats. */
  heartbeatMs: number;
}

/** Checks each new leader until `signal` aborts. Never rejects. */
export async function supersedeOlderLeader(deps: SupersedeDeps, signal: AbortSignal): Promise<void> {
  const { clock, heartbeatMs, logger, nodeId, leadership } = deps;
  /** The leader and epoch that passed the check. A leader cannot change its release within one epoch. */
  let checked = '';
  while (!signal.aborted) {
    await clock.sleep(2 * heartbeatMs, signal, 'poll');
    const { leader: leaderId, epoch } = leadership.view();
    if (signal.aborted || leaderId === null || checked === `${leaderId} ${epoch}`) continue;
    try {
      const build = await checkLeaderProtocol(deps, leaderId);
      if (build === 'fits') checked = `${leaderId} ${epoch}`;
      if (build === 'older' && (await leadership.takeFrom(leaderId))) {
        logger.warn(
          { nodeId, from: leaderId },
          'took over the leadership: the previous leader runs a release that is too old for this cluster',
        );
      }
    } catch (thrown) {
      logger.debug({ nodeId, error: asClusterError(thrown).message }, "cannot check the leader's release, will retry");
    }
  }
}

/**
 * Checks whether the leader speaks the required protocol. It reads the leader's record from the store, because the
 * cached membership may still describe the previous process and its release.
 */
async function checkLeaderProtocol(
  { store, nodeId, protocol }: SupersedeDeps,
  leader: string,
): Promise<'fits' | 'older' | 'unknown'> {
  if (leader === nodeId) return 'fits';
  const record = parseOrNull((await store.get(keys.node(leader)))?.value, nodeRecordSchema);
  if (record === null) return 'unknown';
  const leaderProtocol = record.protocol.max;
  if (leaderProtocol >= protocol) return 'fits';
  const needed = Math.max(agreedProtocol(await store.get(keys.protocol)), await protocolOfUpdate(store));
  return leaderProtocol < needed && needed <= protocol ? 'older' : 'fits';
}

/** An update can use a protocol before the cluster has agreed on it. Returns 0 if no running update names one. */
async function protocolOfUpdate(store: SupersedeDeps['store']): Promise<number> {
  const kv = await store.get(keys.update);
  return parseOrNull(kv?.value, z.looseObject({ protocol: z.int() }))?.protocol ?? 0;
}
