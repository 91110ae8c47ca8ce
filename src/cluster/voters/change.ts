/**
 * A change of who votes: one at a time, and beside no update and no voter that is out of service (P1). Whoever makes it holds the
 * place by hand (by-hand.ts) for as long as it takes; what somebody left in the middle the leader ends (finish.ts).
 */
import { keys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Store } from '../../ports/store.ts';
import { releaseByHand, reserveByHand, type VoterChange } from '../by-hand.ts';

/**
 * Runs `work` under the voter hold. If `work` fails with 'unavailable', the hold stays, and the leader finds out
 * whether the change was applied.
 * @throws what `work` throws, or ClusterError 'update-running', or 'quorum-unsafe' with the holder
 */
export async function changeVoters<T>(
  { store, clock }: { store: Store; clock: Pick<Clock, 'wallIso'> },
  nodeId: string,
  change: VoterChange,
  work: () => Promise<T>,
): Promise<T> {
  if ((await store.get(keys.update)) !== null) {
    const next = 'wait for it, or abort it: claudecluster updates abort';
    throw new ClusterError('update-running', 'cannot change the voters while an update is running', { next });
  }
  await reserveByHand({ store, clock }, nodeId, change);
  try {
    const done = await work();
    await releaseByHand(store, nodeId).catch(() => false);
    return done;
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'unavailable') await releaseByHand(store, nodeId).catch(() => false);
    throw thrown;
  }
}
