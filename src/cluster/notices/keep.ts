/** Notices, as long as this node leads: found, written down, and brought to who wants them. */
import { asClusterError } from '../../errors.ts';
import { createDeliverer, type DeliverDeps } from './deliver.ts';
import { createGatherer, type GatherDeps } from './gather.ts';

export interface NoticesDeps extends GatherDeps, Omit<DeliverDeps, 'store' | 'logger'> {
  store: GatherDeps['store'] & DeliverDeps['store'];
  logger: GatherDeps['logger'] & DeliverDeps['logger'];
  /** Interval between polls, ms. */
  everyMs: number;
}

/** Collects and delivers notifications while this node is the leader, until `signal` aborts. Never rejects. */
export async function keepNotices(deps: NoticesDeps, signal: AbortSignal): Promise<void> {
  const { clock, logger, everyMs } = deps;
  let gather = createGatherer(deps);
  const deliver = createDeliverer(deps);
  let failed = false;
  while (!signal.aborted) {
    try {
      if (deps.leads()) {
        await gather();
        await deliver();
      } else {
        // Drop the in-memory state. The next leader continues from the store, even if it is this node.
        gather = createGatherer(deps);
      }
      failed = false;
    } catch (thrown) {
      if (!failed)
        logger.warn({ seen: asClusterError(thrown).message }, `notifications failed, retrying in ${everyMs / 1_000}s`);
      failed = true;
    }
    await clock.sleep(everyMs, signal);
  }
}
