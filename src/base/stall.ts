/** Waits for a single server whose daemon or etcd stalls. No other node could take over, so giving up gains nothing. */
import { asClusterError, type ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';

/** The longest stall that is waited for, with the election after it. systemd's watchdog may end a longer one. */
export const longestStallMs = 60_000;

/** Repeats `work` while `mayPass` accepts its error, for `longestStallMs` from the first failure. Throws the last error. */
export async function outlastStall<T>(
  clock: Pick<Clock, 'nowMs' | 'sleep'>,
  work: () => Promise<T>,
  mayPass: (error: ClusterError) => boolean,
): Promise<T> {
  for (let untilMs: number | undefined; ; await clock.sleep(1_000)) {
    try {
      return await work();
    } catch (thrown) {
      untilMs ??= clock.nowMs() + longestStallMs;
      if (clock.nowMs() >= untilMs || !mayPass(asClusterError(thrown))) throw thrown;
    }
  }
}
