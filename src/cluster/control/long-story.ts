/** An update's story is kept until it has ended: who asks for one thing after the other must not fill the store with it. */
import { ClusterError } from '../../errors.ts';
import type { UpdateRecord } from '../update/record.ts';

/**
 * Limits the events of an update, so that repeated requests cannot fill the store. An update of 1,300 nodes, the
 * maximum, has about 16,000.
 */
const linesMost = 50_000;

/**
 * Beyond the event limit, throws ClusterError 'refused' for a pause or a request that changes nothing. An update can
 * always be resumed or ended.
 */
export function refuseLongStory(
  { id, lastEvent, requested: before }: UpdateRecord,
  wish: UpdateRecord['requested'],
): void {
  if (lastEvent < linesMost || (wish !== 'pause' && wish !== before)) return;
  throw new ClusterError('refused', `update ${id} has received too many requests`, {
    seen: `${lastEvent} events`,
    wanted: `at most ${linesMost}`,
    next: 'let it continue, or abort it: `claudecluster updates abort`',
  });
}
