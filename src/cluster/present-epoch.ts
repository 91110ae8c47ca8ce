/** Reads the cluster's current epoch, against which every command's epoch is checked (P6). */
import { keys } from '../base/store-keys.ts';
import { ClusterError } from '../errors.ts';
import type { Store } from '../ports/store.ts';

/**
 * The read is linearizable, so it includes what a leader wrote before it sent a command. Returns 0 before the first
 * leader.
 * @throws ClusterError 'unavailable', or 'operator-needed' if the stored value is invalid
 */
export async function presentEpoch(store: Pick<Store, 'get'>): Promise<number> {
  const text = (await store.get(keys.epoch))?.value ?? '0';
  const epoch = Number(text);
  if (text !== '' && Number.isSafeInteger(epoch) && epoch >= 0) return epoch;
  throw new ClusterError('operator-needed', "the cluster's epoch cannot be read", {
    seen: `${keys.epoch}: ${JSON.stringify(text.slice(0, 60))}`,
    wanted: 'a whole number',
    next: `find out what wrote this value; the leader's epoch is in ${keys.leader}`,
  });
}
