/** etcd takes a change of its members only when it has seen all of them for five seconds: whoever comes sooner waits. */
import { asClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';

const withinMs = 15_000;
const pauseMs = 500;

/**
 * Retries a member change for up to 15 s, because etcd accepts one only after all members have been connected for five
 * seconds. etcd has no specific code for this, so its text is matched. Throws any other error of `change` immediately.
 */
export async function whenSettled<T>(clock: Pick<Clock, 'nowMs' | 'sleep'>, change: () => Promise<T>): Promise<T> {
  const until = clock.nowMs() + withinMs;
  for (;;) {
    try {
      return await change();
    } catch (thrown) {
      const { detail } = asClusterError(thrown);
      if (!/unhealthy cluster/.test(detail.seen ?? '') || clock.nowMs() >= until) throw thrown;
      await clock.sleep(pauseMs);
    }
  }
}
