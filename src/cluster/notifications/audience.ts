/** Counts who would learn of a problem. Viewers get the result too, so it has no names or addresses. */
import type { Store } from '../../ports/store.ts';
import type { Audience } from '../control/status.ts';
import { listPings } from './pings.ts';
import { hookName, listPositions, listReceivers } from './receivers.ts';

/** The third attempt comes about 35 s after the first. */
const failingTries = 3;

/**
 * The returned function takes the leader's answer, so that the store is read meanwhile. Without an answer, a hook
 * counts if any leader has had one. Throws ClusterError 'unavailable'.
 */
export async function readAudience(store: Pick<Store, 'list'>): Promise<(leaderHasHook?: boolean) => Audience> {
  const [receivers, positions, pings] = await Promise.all([
    listReceivers(store),
    listPositions(store),
    listPings(store),
  ]);
  const failing = [...receivers].filter(([name, { testedAt = '' }]) => {
    const { gone, problem } = positions.get(name) ?? {};
    return gone || (problem && problem.tries >= failingTries && problem.at > testedAt);
  }).length;
  const counts = { webhooks: receivers.size, failing, pings: pings.length };
  return (hook = positions.has(hookName)) => ({ nobody: failing === receivers.size && !hook, ...counts, hook });
}
